package quorate.test;

import java.io.IOException;
import java.lang.annotation.Annotation;
import java.lang.reflect.Method;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.stream.Stream;
import org.junit.jupiter.api.TestFactory;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.DynamicTestInvocationContext;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.Extension;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.InvocationInterceptor;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolutionException;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.jupiter.api.extension.ReflectiveInvocationContext;
import org.junit.jupiter.api.extension.TestInstanceFactoryContext;
import org.junit.jupiter.api.extension.TestInstancePostProcessor;
import org.junit.jupiter.api.extension.TestInstancePreConstructCallback;
import org.junit.jupiter.api.extension.TestTemplateInvocationContext;
import org.junit.jupiter.api.extension.TestTemplateInvocationContextProvider;
import org.junit.platform.commons.support.AnnotationSupport;

/** Implements {@link WithQuorate} and {@link FaultSearch}. */
final class QuorateExtension implements TestInstancePreConstructCallback, BeforeAllCallback, BeforeEachCallback,
        AfterEachCallback, AfterAllCallback, ParameterResolver, InvocationInterceptor,
        TestTemplateInvocationContextProvider {
    private static final Namespace NAMESPACE = Namespace.create(QuorateExtension.class);
    private static final boolean IS_FORKED = Boolean.getBoolean(Site.FORKED);

    @WithQuorate
    private static final class Defaults {}

    /** What the tests of a class have in common. */
    private static final class Shared {
        /** The ensemble of the whole class, if it has one. */
        SingleRun single;
        volatile boolean hasFailed;
        /** Whether a search in other JVMs has ended with a verdict, and whether one has tested nothing. */
        volatile boolean hasTested;
        volatile boolean hasAborted;
    }

    @Override
    public boolean supportsTestTemplate(ExtensionContext context) {
        return AnnotationSupport.isAnnotated(context.getTestMethod(), FaultSearch.class);
    }

    @Override
    public Stream<TestTemplateInvocationContext> provideTestTemplateInvocationContexts(ExtensionContext context) {
        if (!replayFile().isEmpty() || isClassSearched(context)) {
            return Stream.of(new NamedInvocation(replayFile().isEmpty() ? "search" : "replay", List.of()));
        }
        FaultSearch options = nearest(context, FaultSearch.class).orElseThrow();
        Search search = new Search(configuration(context), options, new SearchReport(context), context.getUniqueId());
        context.getStore(NAMESPACE).put(Search.class, search);
        // JUnit asks for the next element only when it has executed the previous one.
        return Stream.generate(search::advance)
                .takeWhile(Objects::nonNull)
                .<TestTemplateInvocationContext>map(name -> new NamedInvocation(name, List.of(search)))
                .onClose(search::close);
    }

    /** A class with one instance for all of its tests is constructed before {@link #beforeAll}. */
    @Override
    public void preConstructTestInstance(TestInstanceFactoryContext instance, ExtensionContext context) {
        if (context.getTestMethod().isEmpty()) {
            beforeAll(context);
        }
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        if (context.getStore(NAMESPACE).get(context.getUniqueId()) != null) {
            return;
        }
        Shared shared = new Shared();
        context.getStore(NAMESPACE).put(context.getUniqueId(), shared);
        context.getStore(NAMESPACE).put(Shared.class, shared);
        Optional<WithQuorate> own = AnnotationSupport.findAnnotation(context.getElement(), WithQuorate.class);
        if (own.filter(WithQuorate::perClass).isPresent() && !isClassSearched(context)) {
            shared.single = new SingleRun(own.get(), own.get().scenario());
            context.getStore(NAMESPACE).put(Run.class, shared.single.run());
            shared.single.run().ensemble().site.enter();
        }
    }

    @Override
    public void afterAll(ExtensionContext context) {
        Shared shared = context.getStore(NAMESPACE).get(context.getUniqueId(), Shared.class);
        if (shared != null && shared.single != null) {
            shared.single.finish(!shared.hasFailed && context.getExecutionException().isEmpty());
        }
        if (shared != null && shared.hasAborted && !shared.hasTested) {
            throw new AssertionError("nothing was tested, because no fault met any test of the class; "
                    + "import TestingServer or TestingCluster from quorate.test");
        }
    }

    @Override
    public void beforeEach(ExtensionContext context) throws IOException {
        if (isClassSearched(context)) {
            // Around the test's method, its @Timeout would limit the whole search.
            if (!IS_FORKED) {
                searchInOtherJvms(context);
            }
            return;
        }
        Search search = stored(context, Search.class);
        if (search != null) {
            context.getStore(NAMESPACE).put(Run.class, search.run());
            return;
        }
        WithQuorate configuration = configuration(context);
        if (configuration.perClass() && AnnotationSupport.isAnnotated(context.getTestMethod(), WithQuorate.class)) {
            throw new IllegalStateException("@WithQuorate(perClass) has no effect on a method; put it on the class");
        }
        if (configuration.perClass() && !supportsTestTemplate(context)) {
            return;
        }
        String scenario = supportsTestTemplate(context) ? replayFile() : configuration.scenario();
        SingleRun single = new SingleRun(configuration, scenario);
        context.getStore(NAMESPACE).put(SingleRun.class, single);
        context.getStore(NAMESPACE).put(Run.class, single.run());
    }

    @Override
    public void afterEach(ExtensionContext context) {
        SingleRun single = stored(context, SingleRun.class);
        Run run = stored(context, Run.class);
        Shared shared = stored(context, Shared.class);
        boolean hasPassed = context.getExecutionException().isEmpty();
        if (shared != null && !hasPassed) {
            shared.hasFailed = true;
        }
        if (single != null) {
            single.finish(hasPassed);
        } else if (run != null && hasPassed) {
            run.checkNotCancelled();
        }
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == Ensemble.class;
    }

    @Override
    public Ensemble resolveParameter(ParameterContext parameter, ExtensionContext context) {
        if (isClassSearched(context)) {
            // The JVM that searches calls no method.
            return Site.current().map(Ensemble::new).orElse(null);
        }
        Run run = stored(context, Run.class);
        if (run == null) {
            throw new ParameterResolutionException("each test has its own Ensemble, so only the test and its "
                    + "@BeforeEach and @AfterEach methods can take one, not " + parameter.getDeclaringExecutable()
                    + "; @WithQuorate(perClass = true) gives the class one");
        }
        return run.ensemble();
    }

    @Override
    public void interceptBeforeAllMethod(Invocation<Void> call, ReflectiveInvocationContext<Method> method,
            ExtensionContext context) throws Throwable {
        around(call, context);
    }

    @Override
    public void interceptBeforeEachMethod(Invocation<Void> call, ReflectiveInvocationContext<Method> method,
            ExtensionContext context) throws Throwable {
        around(call, context);
    }

    @Override
    public void interceptTestMethod(Invocation<Void> call, ReflectiveInvocationContext<Method> method,
            ExtensionContext context) throws Throwable {
        around(call, context);
    }

    @Override
    public void interceptTestTemplateMethod(Invocation<Void> call, ReflectiveInvocationContext<Method> method,
            ExtensionContext context) throws Throwable {
        around(call, context);
    }

    @Override
    public void interceptDynamicTest(Invocation<Void> call, DynamicTestInvocationContext test, ExtensionContext context)
            throws Throwable {
        around(call, context);
    }

    @Override
    public void interceptAfterEachMethod(Invocation<Void> call, ReflectiveInvocationContext<Method> method,
            ExtensionContext context) throws Throwable {
        around(call, context);
    }

    @Override
    public void interceptAfterAllMethod(Invocation<Void> call, ReflectiveInvocationContext<Method> method,
            ExtensionContext context) throws Throwable {
        around(call, context);
    }

    private static void around(Invocation<Void> call, ExtensionContext context) throws Throwable {
        Run run = stored(context, Run.class);
        if (isClassSearched(context) && !IS_FORKED && !preparesInstances(context)) {
            call.skip();
        } else if (run != null) {
            run.call(call::proceed);
        } else {
            call.proceed();
        }
    }

    /** An extension such as Spring's prepares each instance in this JVM too, and may need what @BeforeAll has set. */
    private static boolean preparesInstances(ExtensionContext context) {
        return context.getTestMethod().isEmpty()
                && AnnotationSupport.findRepeatableAnnotations(context.getElement(), ExtendWith.class).stream()
                        .flatMap(extensions -> Stream.of(extensions.value()))
                        .anyMatch(TestInstancePostProcessor.class::isAssignableFrom);
    }

    private static void searchInOtherJvms(ExtensionContext context) throws IOException {
        if (AnnotationSupport.isAnnotated(context.getTestMethod(), TestFactory.class)) {
            throw new IllegalStateException("@FaultSearch cannot search the tests of a @TestFactory; move it to "
                    + "another class");
        }
        Shared shared = stored(context, Shared.class);
        try {
            if (replayFile().isEmpty()) {
                ForkedSearch.search(context, configuration(context), nearest(context, FaultSearch.class).orElseThrow());
            } else {
                ForkedSearch.replay(context, configuration(context), replayFile());
            }
            shared.hasTested = true;
        } catch (ForkedSearch.Untested e) {
            shared.hasAborted = true;
            throw e;
        } catch (AssertionError e) {
            shared.hasTested = true;
            throw e;
        }
    }

    private static <T> T stored(ExtensionContext context, Class<T> type) {
        return context.getStore(NAMESPACE).get(type, type);
    }

    private static boolean isClassSearched(ExtensionContext context) {
        return context.getTestMethod().isEmpty()
                ? nearest(context, FaultSearch.class).isPresent()
                : context.getParent().filter(QuorateExtension::isClassSearched).isPresent();
    }

    private static String replayFile() {
        return System.getProperty("quorate.replay", "");
    }

    private static WithQuorate configuration(ExtensionContext context) {
        return nearest(context, WithQuorate.class).orElseGet(() -> Defaults.class.getAnnotation(WithQuorate.class));
    }

    /** Returns the annotation of the method, or else of the innermost class around it that has one. */
    private static <A extends Annotation> Optional<A> nearest(ExtensionContext context, Class<A> type) {
        return AnnotationSupport.findAnnotation(context.getElement(), type)
                .or(() -> context.getParent().flatMap(parent -> nearest(parent, type)));
    }

    private record NamedInvocation(String name, List<Extension> extensions) implements TestTemplateInvocationContext {
        @Override
        public String getDisplayName(int index) {
            return name;
        }

        @Override
        public List<Extension> getAdditionalExtensions() {
            return extensions;
        }
    }
}
