package quorate.test;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Starts a fresh ensemble for each test, and removes it afterwards. The test and its {@code @BeforeEach} and
 * {@code @AfterEach} methods can take an {@link Ensemble} as a parameter. They run on one thread of their own, so that
 * a hung test can be abandoned.
 *
 * <p>The annotation of a method replaces that of its class.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.TYPE, ElementType.METHOD})
@ExtendWith(QuorateExtension.class)
public @interface WithQuorate {
    /** The number of voting servers. The default, 0, stands for three, or for the number in the scenario. */
    int servers() default 0;

    /** Lines for every server's {@code zoo.cfg}, such as {@code "tickTime=500"}. */
    String[] settings() default {};

    /** A scenario file whose faults are injected during the test. The test fails unless one of them meets it. */
    String scenario() default "";

    /**
     * Whether all tests of the class share one ensemble, which its constructor and its {@code @BeforeAll} and
     * {@code @AfterAll} methods can use too. The scenario and the timeout then apply to the class as a whole.
     */
    boolean perClass() default false;

    /** The time after which the test fails as hung, such as {@code "30s"}. In a search, it limits each run. */
    String timeout() default "5m";
}
