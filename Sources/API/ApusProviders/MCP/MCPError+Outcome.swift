import Apus

extension MCPError: OutcomeReporting {
    /// Without an error status, the server has accepted the request, and may have run the tool.
    package var leavesOutcomeUnknown: Bool { status == nil }

    package var leavesStepInDoubt: Bool { false }
}
