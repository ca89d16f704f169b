package quorate.test;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

class ManualTest {
    @Test
    void theExamplesAreAmongTheTests() throws Exception {
        // The tests run in the module's build directory.
        Path module = Path.of("..");
        Path sources = module.resolve("src/test/java/quorate/test");
        String tests = Files.readString(sources.resolve("WithQuorateTest.java"))
                + Files.readString(sources.resolve("FaultSearchTest.java"));
        String page = Files.readString(module.resolve("../../docs/testing-with-java.md"));
        Matcher examples = Pattern.compile("```java\n(.*?)```", Pattern.DOTALL).matcher(page);
        int count = 0;
        for (; examples.find(); count++) {
            Harness.assertContains(normalise(tests), normalise(examples.group(1)));
        }
        assertEquals(2, count);
    }

    private static String normalise(String code) {
        return code.replace("static class", "class").replaceAll("\\s+", " ");
    }
}
