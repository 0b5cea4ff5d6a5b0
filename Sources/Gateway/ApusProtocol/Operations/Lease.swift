import ApusBase

/// The right of one worker to run one attempt of a remote step. Workers treat its text as opaque.
package struct Lease: Hashable, Sendable, CustomStringConvertible {
    package static let nameRule: String = "1 to 100 letters, digits, periods, underscores or hyphens"

    package let task: String
    /// Identifies one entry of a step in the task's queue. It consists of the actor's ID and 128 random bits.
    package let secret: String
    package let worker: String
    /// The number of jobs that have run in the offer's slot before this one.
    package let jobNumber: UInt64

    package init(task: String, secret: String, worker: String, jobNumber: UInt64 = 0) {
        self.task = task
        self.secret = secret
        self.worker = worker
        self.jobNumber = jobNumber
    }

    package init?(_ text: String) {
        let parts: [String] = text.split(separator: ":", omittingEmptySubsequences: false).map(String.init)
        guard 3...4 ~= parts.count, parts.allSatisfy(Self.isValid) else { return nil }
        guard let jobNumber: UInt32 = parts.count == 3 ? 0 : UInt32(parts[3]) else { return nil }
        self.init(task: parts[0], secret: parts[1], worker: parts[2], jobNumber: UInt64(jobNumber))
    }

    package var description: String {
        jobNumber == 0 ? "\(task):\(secret):\(worker)" : "\(task):\(secret):\(worker):\(jobNumber)"
    }

    /// The lease of the job that follows in the same slot.
    package var next: Lease { Lease(task: task, secret: secret, worker: worker, jobNumber: jobNumber + 1) }

    /// The actor whose step the lease belongs to.
    package var actor: ActorID? { UInt64(secret.prefix { $0 != "-" }).map(ActorID.init) }

    package static func makeSecret(for actor: ActorID) -> String { "\(actor.rawValue)-\(Blob.randomID())" }

    /// Returns whether the name of a task or a worker follows `nameRule`.
    package static func isValid(name: String) -> Bool {
        1...100 ~= name.utf8.count
            && name.utf8.allSatisfy {
                0x61...0x7A ~= $0 | 0x20 || 0x30...0x39 ~= $0 || "._-".utf8.contains($0)
            }
    }
}

extension ActorError {
    package static let leaseLost: ActorError = ActorError(
        .leaseLost, "the job has finished, was cancelled, or belongs to another worker")
    package static let suspectJob: ActorError = ActorError(
        .suspectJob, "the job has lost several workers in a row, and may have crashed them")
    package static let invalidLease: ActorError = .validation(
        "lease must be the lease of an offer", field: "lease")
}
