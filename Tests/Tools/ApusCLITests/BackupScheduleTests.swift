import Testing

@testable import ApusCLI

@Suite("Backups on a schedule")
struct BackupScheduleTests {
    @Test(
        "A failed backup is retried with exponential backoff",
        arguments: [(3_600, 0, 3_600), (3_600, 1, 10), (3_600, 3, 40), (3_600, 900, 1_280), (5, 2, 5)])
    func aBackupThatFailedIsTriedAgainSoon(period: Int, failures: Int, pause: Int) {
        #expect(
            BackupCommand.Create.nextDelay(every: .seconds(period), failures: failures) == .seconds(pause))
    }
}
