import ApusBase
import ApusWorkflowCore

/// Generates the next value of a scope from the run, its input so far, and the value's position (W8).
struct ValueGenerator {
    private let driver: any RunDriver
    private let scope: WorkflowCore.Node
    private let path: HistoryPath
    private let digest: InputDigest
    private let unrecordedCount: UInt64

    init<Definition>(of workflow: borrowing Workflow<Definition>) {
        driver = workflow.driver
        scope = workflow.scope
        path = workflow.path
        digest = workflow.driver.inputDigest(in: workflow.branch)
        unrecordedCount = workflow.unrecordedCount
    }

    func uuid() -> String {
        var source: SplitMix64 = nextSource(for: .uuid)
        return SessionID.random(using: &source).description
    }

    func unrecordedUUID() -> String {
        var source: SplitMix64 = self.source(at: unrecordedCount)
        return SessionID.random(using: &source).description
    }

    func integer(_ range: ClosedRange<Int>) -> Int {
        var source: SplitMix64 = nextSource(for: .integer)
        return Int.random(in: range, using: &source)
    }

    func fraction() -> Double {
        var source: SplitMix64 = nextSource(for: .fraction)
        return Double.random(in: 0..<1, using: &source)
    }

    private func nextSource(for form: ValueCounter.Form) -> SplitMix64 {
        source(at: unrecordedCount + driver.nextValuePosition(form, in: scope, after: digest))
    }

    private func source(at position: UInt64) -> SplitMix64 {
        let run: [UInt8] = digest.qualifying(driver.runName)
        return SplitMix64(seed: StableNames.seed(run: run, path: path, count: position))
    }
}
