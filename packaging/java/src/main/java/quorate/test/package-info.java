/**
 * Tests ZooKeeper applications against real Quorate servers.
 *
 * <p>{@link quorate.test.WithQuorate} gives each JUnit test an {@link quorate.test.Ensemble}, and
 * {@link quorate.test.FaultSearch} repeats a test under faults. {@link quorate.test.TestingServer} and
 * {@link quorate.test.TestingCluster} replace Curator's classes of the same names.
 *
 * <p>The servers run in the program {@code quorate}. The system property {@code quorate.bin} names it, or else the
 * environment variable {@code QUORATE_BIN}; by default it is looked up on the {@code PATH}.
 */
package quorate.test;
