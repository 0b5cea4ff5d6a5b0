import ApusBase
import ApusStorage
import ApusWorkflowCore

extension StoredActor {
    /// Decodes the run record; nil if none has been stored yet.
    package func runRecord() throws(WireError) -> RunRecord? {
        guard let run else { return nil }
        return try RunRecord.decode(run)
    }

    /// Whether this row is the tombstone of a destroyed actor.
    package var isTombstone: Bool {
        // Check the status byte first, so that only the run records of destroyed actors are decoded.
        guard let run, run.count > 1, run[1] == StoredRunStatus.destroyed.rawValue else { return false }
        return (try? RunRecord.decode(run)) != nil
    }
}
