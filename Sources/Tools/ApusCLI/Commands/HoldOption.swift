import ApusBackup
import ArgumentParser

/// The flags of the commands that write a data directory, which may be a copy of a running deployment.
struct HoldOption: ParsableArguments {
    @Flag(
        help: """
            Keep the new deployment from running actor code, timers, deliveries, jobs and expiry until \
            `apus backup release`. Reading and SQL work.
            """)
    var hold: Bool = false

    @Flag(
        help: """
            Let the new deployment continue all runs and schedules, and call your services, as soon as it \
            starts. Use it only if the original has stopped permanently.
            """)
    var resume: Bool = false

    func validate() throws {
        if hold, resume { throw ValidationError("pass only one of --hold and --resume") }
    }

    /// Returns the operator's choice. There is no default, because either mistake harms a deployment.
    func choice() throws -> HoldChoice {
        if hold { return .hold }
        if resume { return .resume }
        throw ValidationError(
            """
            pass --hold for a copy that must not call your services, or --resume for a deployment that \
            replaces its original and continues its runs and schedules
            """)
    }
}
