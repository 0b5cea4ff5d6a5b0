import ApusBase

/// The registry of frame kinds and the lanes (connections) on which each kind may be sent.
///
/// The mesh does not interpret payloads. The catalog only rejects duplicate kind numbers, and prevents a
/// frame from using a lane where it would delay other traffic.
package struct FrameCatalog: Hashable, Sendable {
    package struct Entry: Hashable, Sendable {
        package var kind: FrameKind
        /// The name in errors and logs, such as `control.raft`.
        package var name: String
        package var lanes: Set<MeshLane>
        /// Whether payloads of this kind may exceed `Frame.payloadBytesMax`.
        package var mayBeLarge: Bool

        package init(_ kind: FrameKind, _ name: String, on lanes: Set<MeshLane>, mayBeLarge: Bool = false) {
            self.mayBeLarge = mayBeLarge
            self.kind = kind
            self.name = name
            self.lanes = lanes
        }
    }

    package enum Conflict: Error, Hashable, Sendable, CustomStringConvertible {
        case reserved(Entry)
        case taken(Entry, by: Entry)

        package var description: String {
            switch self {
            case .reserved(let entry):
                """
                \(entry.name) uses frame kind \(entry.kind.rawValue), but kinds below \
                \(FrameKind.firstUnreserved.rawValue) are reserved for the mesh
                """
            case .taken(let entry, let other):
                """
                \(entry.name) uses frame kind \(entry.kind.rawValue), which is already used by \
                \(other.name)
                """
            }
        }
    }

    private var entries: [Entry?] = Array(repeating: nil, count: 256)
    /// For each frame kind, a bit mask of its permitted lanes. This table makes the check of each frame fast.
    private var laneBits = [UInt8](repeating: 0, count: 256)

    /// Creates a catalog. Throws if an entry uses a reserved or duplicate frame kind.
    package init(_ entries: [Entry]) throws(Conflict) {
        for entry in entries {
            guard !entry.kind.isReserved else { throw .reserved(entry) }
            if let other = self.entries[Int(entry.kind.rawValue)] { throw .taken(entry, by: other) }
            self.entries[Int(entry.kind.rawValue)] = entry
            for lane in entry.lanes { laneBits[Int(entry.kind.rawValue)] |= 1 << lane.rawValue }
        }
    }

    package func entry(of kind: FrameKind) -> Entry? { entries[Int(kind.rawValue)] }

    /// Returns the reason why the kind is not allowed on the lane, or nil if it is allowed.
    package func rejectionReason(for kind: FrameKind, on lane: MeshLane) -> String? {
        if laneBits[Int(kind.rawValue)] & 1 << lane.rawValue != 0 { return nil }
        guard let entry = entry(of: kind) else { return "frames of kind \(kind.rawValue) are not registered" }
        return "frames of \(entry.name) are not allowed on lane \(lane)"
    }
}
