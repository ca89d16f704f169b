package quorate.test;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.TestTemplate;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/**
 * Repeats a test on fresh ensembles: first without faults, and then losing the reply to each of its writes in turn, or
 * with faults from {@link #seeds}. {@link WithQuorate} configures the ensembles.
 *
 * <p>On a method, it takes the place of {@code @Test}, and all runs share this JVM. On a class, it searches each of the
 * class's tests as it is, and each run has a JVM of its own.
 *
 * <p>The smallest failing scenario is saved in the directory {@code quorate-failures}. If the system property
 * {@code quorate.replay} names such a file, the method runs once, under that scenario.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.TYPE, ElementType.METHOD})
@TestTemplate
@Execution(ExecutionMode.SAME_THREAD)
@ExtendWith(QuorateExtension.class)
public @interface FaultSearch {
    /** A range such as {@code "0..20"}, without its end. Each seed injects up to three faults. */
    String seeds() default "";

    /** The only faults that seeds inject, such as {@code "drop-reply"} and {@code "kill"}. The default is all. */
    String[] faults() default {};

    /**
     * Without {@link #seeds}: the most replies that are lost, spread evenly over the writes. The default, 0, stands for
     * all of them, or for 20 if the class has this annotation.
     */
    int replies() default 0;
}
