import Testing
import TimeAndChance
import WorkflowCore

@testable import ActorHost

@Suite("Why a run stands where it does")
struct RunExplanationTests {
    /// With `A` for since when, and `B` for what is due.
    private func text(_ run: RunRecord, _ parking: Parking? = nil) -> String {
        RunExplanation.text(run, parking, next: 60_000_000)
            .replacing("1970-01-01T00:00:01.000Z", with: "A").replacing("1970-01-01T00:01:00.000Z", with: "B")
    }

    @Test(
        arguments: [
            (.running, "step 1", "The run has been at step 1 since A."),
            (.sleeping, "", "The run has slept since A, until B."),
            (
                .retrying, "try 2",
                "The run has waited since A for try 2, which begins at B; its history says why the last one "
                    + "failed."
            ),
            (
                .waiting, "a message",
                "The run has waited for a message since A, until B at the latest; whoever sends one lets it "
                    + "go on."
            ),
            (.paused, "prices", "The run has stood still since A, until somebody resumes it: prices"),
            (.rollingBack, "", "The run has failed, and what it did is being undone since A."),
            (.cancelled, "", "The run was cancelled at A."),
        ] as [(RunStatus, String, String)])
    func sentence(status: RunStatus, detail: String, expected: String) {
        #expect(text(RunRecord(status: status, since: 1_000_000, detail: detail, startedAt: 0)) == expected)
    }

    @Test func aCancelledRunHasNotFailed() {
        let time = Timestamp(rawValue: 1_000_000)
        var run = RunCore(startedAt: time)
        run.cancelUndoing("ada", at: time)
        let said = text(run.record)
        #expect(said == "The run was cancelled, and what it did is being undone since A.")
    }

    @Test func parkingStandsAboveTheStatus() {
        let parking = Parking(cause: .byHand, reason: "a flood", since: 1_000_000)
        #expect(
            text(RunRecord(status: .sleeping, since: 0, startedAt: 0), parking)
                == "None of the actor's code has run since A, until somebody releases it: a flood")
    }
}
