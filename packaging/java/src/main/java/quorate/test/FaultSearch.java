package quorate.test;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.TestTemplate;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/**
 * Takes the place of {@code @Test}, and repeats the method on fresh ensembles: first without faults, and then losing
 * the reply to each of its writes in turn, or with faults from {@link #seeds}. {@link WithQuorate} configures the
 * ensembles.
 *
 * <p>The smallest failing scenario is saved in the directory {@code quorate-failures}. If the system property
 * {@code quorate.replay} names such a file, the method runs once, under that scenario.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.METHOD)
@TestTemplate
@Execution(ExecutionMode.SAME_THREAD)
@ExtendWith(QuorateExtension.class)
public @interface FaultSearch {
    /** A range such as {@code "0..20"}, without its end. Each seed injects up to three faults. */
    String seeds() default "";

    /** The only faults that seeds inject, such as {@code "drop-reply"} and {@code "kill"}. The default is all. */
    String[] faults() default {};
}
