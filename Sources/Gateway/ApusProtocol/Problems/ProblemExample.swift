import ApusBase

/// An actor that has a problem, and the commands that help it.
package struct ProblemExample: Sendable {
    /// The part of the actor that has the problem.
    package enum Subject: Sendable {
        case schedule(String)
        case endedSchedule(String)
        case fullQueue(String)
        case deadLetter(UInt64, queue: String)
        case rollback(UInt64, canRetry: Bool)
    }

    package let address: ActorAddress
    package let status: RunStatus
    package var subject: Subject?
    package var message: String?

    package init(_ address: ActorAddress, status: RunStatus, subject: Subject? = nil) {
        self.address = address
        self.status = status
        self.subject = subject
    }

    package func remedies(for reason: ProblemReason) -> [Remedy] {
        if let subject { return remedies(for: subject) }
        switch reason {
        case .failed, .quarantined, .stalled, .retrying, .paused, .parked, .activeWithError, .backoff,
            .noWorker:
            return runRemedies
        case .owedRollback: return [remedy("List the rollbacks", "runs owed")]
        case .failedSchedule: return [remedy("List the firings", "schedules show")]
        case .fullQueue, .deadLetters: return [remedy("List the queues", "queues show")]
        case .undelivered:
            return [
                remedy("Fix the cause, then resend the messages", "queues resend"),
                remedy("Or delete them", "queues discard"),
            ]
        case .setAsideValues: return [remedy("Read the values in $apusSetAside", "actors show")]
        case .failedAnswer: return [remedy("Read the error, then retry in the conversation", "runs show")]
        case .approval: return [remedy("Read the tool call, then decide in the conversation", "runs show")]
        }
    }

    private var runRemedies: [Remedy] {
        let skip: Remedy = remedy("Or, in a consumer, make its message a dead letter", "queues skip")
        switch status {
        case .failed:
            return [
                remedy("Fix the cause, then continue the run", "runs recover"),
                remedy("Or, if it was rolled back, start it again", "runs restart --rollback"),
            ]
        case .quarantined: return [remedy("Deploy a fix, then continue", "runs recover"), skip]
        case .stalled: return [remedy("Deploy compatible code, then continue", "runs recover")]
        case .retrying:
            return [
                remedy("Fix the cause, then retry without the delay", "runs retry"),
                remedy("Or end the step's retries", "runs fail"), skip,
            ]
        case .paused: return [remedy("Resume the run", "runs resume")]
        case .parked: return [remedy("Release the actor", "actors release")]
        default: return [remedy("Read the run's history", "runs show")]
        }
    }

    private func remedies(for subject: Subject) -> [Remedy] {
        switch subject {
        case .schedule(let name):
            return [
                remedy("Fix the cause, then run the schedule", "schedules run", ["--name": name]),
                remedy("Or pause it until then", "schedules pause", ["--name": name]),
            ]
        case .endedSchedule(let name):
            return [
                remedy("Fix the cause, then repeat the action", "schedules run", ["--name": name]),
                remedy("Or dismiss the failure", "schedules cancel", ["--name": name]),
            ]
        case .fullQueue(let queue):
            return runRemedies + [
                remedy("Or delete the queue's messages", "queues purge", ["--queue": queue])
            ]
        case .deadLetter(let id, let queue):
            return [
                remedy("Read the dead letters", "queues show", ["--queue": queue]),
                remedy("Fix the cause, then redeliver them", "queues redeliver", ["--queue": queue]),
                remedy(
                    "Or correct the first", "queues redeliver",
                    ["--queue": queue, "--message": "\(id)", "--body": "@corrected.json"]),
                remedy("Or delete it", "queues cancel", ["--queue": queue, "--message": "\(id)"]),
            ]
        case .rollback(let id, let canRetry):
            let retry: Remedy = remedy("Fix the cause, then retry the rollback", "runs recover")
            let resolve: Remedy = remedy(
                "If you have reversed the operation by hand, record that", "runs resolve",
                ["--id": "\(id)", "--reason": "reversed by hand"])
            return canRetry ? [retry, resolve] : [resolve]
        }
    }

    private func remedy(
        _ purpose: String, _ command: String, _ options: KeyValuePairs<String, String> = [:]
    ) -> Remedy {
        let words: [String] = command.split(separator: " ").map(String.init)
        let values: [String] = options.flatMap { Remedy.option($0.key, $0.value) }
        let actor: String = address.description
        guard actor.hasPrefix("-") else { return Remedy(purpose, arguments: words + [actor] + values) }
        return Remedy(purpose, arguments: words + values + ["--", actor])
    }
}
