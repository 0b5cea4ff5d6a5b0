import ApusBase

/// The properties of a run by which actors are searched and grouped.
///
/// The search index finds the terms to delete by deriving these facts from the stored run again. If you
/// change the derivation, raise the version of the index.
package struct RunFacts: Hashable, Sendable {
    /// The name of a `StoredRunStatus`, or `parked` or `quarantined`.
    package var status: String
    /// When the run entered this status, in microseconds since 1970.
    package var statusChangedAt: UInt64
    /// The name of the current or failed operation; empty if there is none.
    package var step = ""
    /// The error that keeps the run from progressing, or that ended it.
    package var error: FailureRecord?
    /// The address of the actor whose run started this run as its child.
    package var parent: String?
    /// Set if the run has ended and is closed, so that its error is no problem.
    package var closer: RunCloser?

    package var isFailing: Bool { error != nil && closer == nil }

    package init(status: String, since: UInt64) {
        self.status = status
        self.statusChangedAt = since
    }

    /// Creates the search properties of a parked actor, which do not depend on its run's status.
    package init(_ parking: Parking) {
        self.init(status: parking.statusName, since: parking.parkedAt)
        let type =
            switch parking.cause {
            case _ where parking.isStall: "Undeliverable"
            case .quarantined: "Quarantined"
            case .byHand: "Parked"
            }
        error = FailureRecord(type: type, message: parking.reason).abridged
    }

    /// Derives the searchable properties from a run record. `parking`, if set, overrides the record's parking
    /// state.
    package init(_ run: RunRecord, parking: Parking? = nil) {
        if let parking = parking ?? run.parking {
            self.init(parking)
        } else {
            self.init(status: run.status.name, since: run.statusChangedAt)
            error = Self.error(of: run)
            if run.status.hasEnded { closer = run.closer }
        }
        parent = run.links.parent
        step = run.diagnosis.step
        if run.diagnosis.isEmpty, let parsed = Self.stepOfOlderRecord(run) { step = parsed }
    }

    private static func error(of run: RunRecord) -> FailureRecord? {
        if run.status == .stalled { return FailureRecord(type: "Stalled", message: run.detail).abridged }
        if let error = run.diagnosis.error { return error }
        // Ignore the placeholder failure that a cancellation, rewind or restart stores during its rollback.
        guard let failure = run.failure, !failure.isCancellation, !failure.isPostponedCommand else {
            return nil
        }
        return failure.abridged
    }

    /// Parses the step name from the detail or error message, for records older than format version 3.
    private static func stepOfOlderRecord(_ run: RunRecord) -> String? {
        let text: String? =
            switch run.status {
            case .retrying: run.detail
            case .failed where run.failure?.type == "StepFailure": run.failure?.message
            default: nil
            }
        guard let text else { return nil }
        // The first quoted text is the step's path, whose last component is its name.
        let pieces = text.utf8.split(separator: UInt8(ascii: "\""), maxSplits: 2)
        guard pieces.count > 1, let name = pieces[1].split(separator: UInt8(ascii: "/")).last else {
            return nil
        }
        return String(decoding: name, as: UTF8.self).prefix(bytes: HistoryPath.nameBytesMax)
    }
}
