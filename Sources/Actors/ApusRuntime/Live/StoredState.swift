import ApusBase
import ApusStorage

/// Tracks how an actor's state is stored: as a full value followed by deltas. A turn that changes one field
/// of a large state then writes only that change.
struct StoredState {
    /// The maximum number of deltas. Reading more would cost more than rewriting the full state.
    private static let editsMax = 256
    /// The budget for the total bytes copied when the deltas are applied during activation.
    private static let copiedBytesMax = 16 << 20

    private var bytes: [UInt8]
    private var edits: StateEdits

    init(_ stored: StoredActor) {
        bytes = stored.state ?? []
        edits = stored.stateEdits
    }

    /// Starts from a full value without deltas.
    init(whole bytes: [UInt8]) {
        self.bytes = bytes
        edits = StateEdits()
    }

    /// Returns the operations that store a new state.
    mutating func operations(for state: [UInt8]) -> [TurnOperation] {
        defer { bytes = state }
        if let edit = edit(to: state) {
            let number = UInt64(edits.count)
            edits.count += 1
            edits.byteCount += edit.bytes.count
            return [.put(.stateEdit, id: TurnOperation.itemID(number), edit.bytes)]
        }
        guard edits.count > 0 else { return [.set(.state, state)] }
        let last = TurnOperation.itemID(UInt64(edits.count - 1))
        edits = StateEdits()
        return [.deleteRange(.stateEdit, from: TurnOperation.itemID(0), through: last), .set(.state, state)]
    }

    private func edit(to state: [UInt8]) -> ValueEdit? {
        // Use a delta only if the old and new states are both large, because readers do not look for deltas
        // to a small state.
        guard min(bytes.count, state.count) >= StoredActor.editedStateBytesMin, edits.count < Self.editsMax,
            (edits.count + 1) * state.count <= max(Self.copiedBytesMax, 4 * state.count),
            let edit = ValueEdit(from: bytes, to: state),
            edits.byteCount + edit.bytes.count <= state.count / 2
        else { return nil }
        return edit
    }
}
