package quorate.test;

import java.lang.reflect.Method;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.DynamicTestInvocationContext;
import org.junit.jupiter.api.extension.Extension;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.InvocationInterceptor;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolutionException;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.jupiter.api.extension.ReflectiveInvocationContext;
import org.junit.jupiter.api.extension.TestTemplateInvocationContext;
import org.junit.jupiter.api.extension.TestTemplateInvocationContextProvider;
import org.junit.platform.commons.support.AnnotationSupport;

/** Implements {@link WithQuorate} and {@link FaultSearch}. */
final class QuorateExtension implements BeforeEachCallback, AfterEachCallback, ParameterResolver, InvocationInterceptor,
        TestTemplateInvocationContextProvider {
    private static final Namespace NAMESPACE = Namespace.create(QuorateExtension.class);

    @WithQuorate
    private static final class Defaults {}

    @Override
    public boolean supportsTestTemplate(ExtensionContext context) {
        return AnnotationSupport.isAnnotated(context.getTestMethod(), FaultSearch.class);
    }

    @Override
    public Stream<TestTemplateInvocationContext> provideTestTemplateInvocationContexts(ExtensionContext context) {
        if (!replayFile().isEmpty()) {
            return Stream.of(new NamedInvocation("replay", List.of()));
        }
        Method method = context.getRequiredTestMethod();
        FaultSearch options = AnnotationSupport.findAnnotation(method, FaultSearch.class).orElseThrow();
        Search search = new Search(configuration(context), options, context.getRequiredTestClass(), method.getName());
        context.getStore(NAMESPACE).put(Search.class, search);
        // JUnit asks for the next element only when it has executed the previous one.
        return Stream.generate(search::advance)
                .takeWhile(Objects::nonNull)
                .<TestTemplateInvocationContext>map(name -> new NamedInvocation(name, List.of(search)))
                .onClose(search::close);
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        Search search = stored(context, Search.class);
        if (search != null) {
            context.getStore(NAMESPACE).put(Run.class, search.run());
            return;
        }
        WithQuorate configuration = configuration(context);
        String scenario = supportsTestTemplate(context) ? replayFile() : configuration.scenario();
        SingleRun single = new SingleRun(configuration, scenario);
        context.getStore(NAMESPACE).put(SingleRun.class, single);
        context.getStore(NAMESPACE).put(Run.class, single.run());
    }

    @Override
    public void afterEach(ExtensionContext context) {
        SingleRun single = stored(context, SingleRun.class);
        Run run = stored(context, Run.class);
        boolean hasPassed = context.getExecutionException().isEmpty();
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
        Run run = stored(context, Run.class);
        if (run == null) {
            throw new ParameterResolutionException("each test has its own Ensemble, so only the test and its "
                    + "@BeforeEach and @AfterEach methods can take one, not " + parameter.getDeclaringExecutable());
        }
        return run.ensemble();
    }

    @Override
    public void interceptBeforeEachMethod(Invocation<Void> call, ReflectiveInvocationContext<Method> method,
            ExtensionContext context) throws Throwable {
        stored(context, Run.class).call(call::proceed);
    }

    @Override
    public void interceptTestMethod(Invocation<Void> call, ReflectiveInvocationContext<Method> method,
            ExtensionContext context) throws Throwable {
        stored(context, Run.class).call(call::proceed);
    }

    @Override
    public void interceptTestTemplateMethod(Invocation<Void> call, ReflectiveInvocationContext<Method> method,
            ExtensionContext context) throws Throwable {
        stored(context, Run.class).call(call::proceed);
    }

    @Override
    public void interceptDynamicTest(Invocation<Void> call, DynamicTestInvocationContext test, ExtensionContext context)
            throws Throwable {
        stored(context, Run.class).call(call::proceed);
    }

    @Override
    public void interceptAfterEachMethod(Invocation<Void> call, ReflectiveInvocationContext<Method> method,
            ExtensionContext context) throws Throwable {
        stored(context, Run.class).call(call::proceed);
    }

    private static <T> T stored(ExtensionContext context, Class<T> type) {
        return context.getStore(NAMESPACE).get(type, type);
    }

    private static String replayFile() {
        return System.getProperty("quorate.replay", "");
    }

    /** Returns the annotation of the method, or else of the innermost class around it that has one. */
    private static WithQuorate configuration(ExtensionContext context) {
        Optional<WithQuorate> own = AnnotationSupport.findAnnotation(context.getElement(), WithQuorate.class);
        return own.or(() -> context.getParent().map(QuorateExtension::configuration))
                .orElseGet(() -> Defaults.class.getAnnotation(WithQuorate.class));
    }

    private static final class NamedInvocation implements TestTemplateInvocationContext {
        private final String name;
        private final List<Extension> extensions;

        NamedInvocation(String name, List<Extension> extensions) {
            this.name = name;
            this.extensions = extensions;
        }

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
