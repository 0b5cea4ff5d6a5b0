import ApusBase
import ApusWorkflowCore
import Testing

@testable import ApusActorData
@testable import ApusRuntime

@Suite("Explanations of run status")
struct RunExplanationTests {
    /// Returns the explanation with the status time replaced by `A`, and the next wake time by `B`.
    private func text(_ run: RunRecord, _ parking: Parking? = nil) -> String {
        RunExplanation.text(run, parking, next: 60_000_000)
            .replacing("1970-01-01T00:00:01.000Z", with: "A").replacing("1970-01-01T00:01:00.000Z", with: "B")
    }

    @Test(
        "Each status has an explanation",
        arguments: [
            (.running, "step 1", "The run has been executing step 1 since A."),
            (.sleeping, "", "The run has been sleeping since A and wakes at B."),
            (.retrying, "try 2", "The run has been retrying since A; try 2 starts at B."),
            (
                .waiting, "a message in \"q\"",
                "The run has been waiting for a message in \"q\" since A (wakes at B). Send a message to "
                    + "continue the run."
            ),
            (.paused, "prices", "The run has been paused since A and continues when you resume it: prices"),
            (.rollingBack, "", "The run failed and has been rolling back since A."),
            (.cancelled, "", "The run was cancelled at A."),
            (.cancelled, "B", "The run was cancelled at A, but B. Use `recover` to retry the rollback."),
        ] as [(StoredRunStatus, String, String)])
    func eachStatusHasExplanation(status: StoredRunStatus, detail: String, expected: String) {
        #expect(text(RunRecord(status: status, since: 1_000_000, detail: detail, startedAt: 0)) == expected)
    }

    @Test("A cancelled run has not failed")
    func aCancelledRunHasNotFailed() {
        let time = Timestamp(rawValue: 1_000_000)
        var run = RunCore(startedAt: time)
        run.cancelWithRollback("ada", at: time)
        let said = text(run.record)
        #expect(said == "The run was cancelled and has been rolling back since A.")
    }

    @Test("Parking takes precedence over the status")
    func parkingTakesPrecedenceOverStatus() {
        let parking = Parking(cause: .byHand, reason: "a flood", since: 1_000_000)
        #expect(
            text(RunRecord(status: .sleeping, since: 0, startedAt: 0), parking)
                == "The actor has been parked since A and runs no code until it is released: a flood")
    }
}
