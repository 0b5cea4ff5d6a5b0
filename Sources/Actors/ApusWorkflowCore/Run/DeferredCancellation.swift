import ApusBase

/// A cancellation that waits until the run's irreversible steps are settled (W320).
package struct DeferredCancellation: Hashable, Sendable {
    /// Names the requester and the reason, as in "cancelled by ada".
    package let cause: String
    package let rollsBack: Bool

    package init(cause: String, rollsBack: Bool) {
        self.cause = cause
        self.rollsBack = rollsBack
    }

    func write(to writer: inout ByteWriter) {
        writer.string(cause)
        writer.bool(rollsBack)
    }

    init(from reader: inout ByteReader) throws(WireError) {
        cause = try reader.string()
        rollsBack = try reader.bool()
    }

    /// Stores or withdraws the run's cancellation.
    package static func set(_ cancellation: DeferredCancellation?, in core: inout RunCore) {
        core.record.deferredCancellation = cancellation
        core.isChanged = true
    }
}
