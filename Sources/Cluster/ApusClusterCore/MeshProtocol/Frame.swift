import ApusBase

/// The type tag of a frame. Values below `firstUnreserved` are reserved for the mesh. The others are
/// registered in a `FrameCatalog`, and their payloads are opaque to the mesh.
package struct FrameKind: RawRepresentable, Hashable, Comparable, Sendable {
    package var rawValue: UInt8
    package init(rawValue: UInt8) { self.rawValue = rawValue }
    package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }

    package static let firstUnreserved = FrameKind(rawValue: 16)
    package var isReserved: Bool { self < Self.firstUnreserved }

    /// The first handshake frame, which identifies the sender.
    static let hello = FrameKind(rawValue: 1)
    /// Accepts the peer's hello.
    static let accept = FrameKind(rawValue: 2)
    /// The close frame, which contains the reason for closing.
    static let close = FrameKind(rawValue: 3)
    static let ping = FrameKind(rawValue: 4)
    static let pong = FrameKind(rawValue: 5)
}

/// One message between two nodes.
///
/// On the wire, little-endian: payload length u32, kind u8, lane u8, flags u16 (zero in this version), CRC32C
/// u32 of these eight bytes and the payload, payload.
package struct Frame: Hashable, Sendable {
    package static let headerBytes = 12
    /// The maximum size of a frame, including its header.
    package static let bytesMax = 16 << 20
    package static let payloadBytesMax = bytesMax - headerBytes
    /// The maximum payload size of frame kinds whose content cannot be split.
    package static let largePayloadBytesMax = 1 << 30

    package var kind: FrameKind
    package var payload: [UInt8]

    /// Creates a frame. The payload's size limit is checked when the frame is sent.
    package init(_ kind: FrameKind, _ payload: [UInt8] = []) {
        self.kind = kind
        self.payload = payload
    }

    package var byteCount: Int { Self.headerBytes + payload.count }

    /// Returns the encoded frame, for tests and simulations. Real connections use `OutgoingQueue.fill`
    /// instead.
    package func encoded(on lane: MeshLane) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(byteCount)
        FrameHeader(of: self, on: lane).withBytes { bytes.append(contentsOf: $0) }
        return bytes + payload
    }
}

/// The twelve bytes before the payload.
struct FrameHeader: Hashable, Sendable {
    /// The first eight bytes: length, kind, lane and flags.
    var packedFields: UInt64
    var checksum: UInt32

    init(of frame: Frame, on lane: MeshLane) {
        packedFields =
            UInt64(frame.payload.count) | UInt64(frame.kind.rawValue) << 32 | UInt64(lane.rawValue) << 40
        checksum = Self.checksum(packedFields, frame.payload)
    }

    /// Parses a header. `bytes` must contain at least `Frame.headerBytes` bytes.
    init(_ bytes: UnsafeRawBufferPointer) {
        packedFields = UInt64(littleEndian: bytes.loadUnaligned(as: UInt64.self))
        checksum = UInt32(littleEndian: bytes.loadUnaligned(fromByteOffset: 8, as: UInt32.self))
    }

    var payloadBytes: Int { Int(packedFields & 0xFFFF_FFFF) }
    var kind: FrameKind { FrameKind(rawValue: UInt8(truncatingIfNeeded: packedFields >> 32)) }
    var lane: UInt8 { UInt8(truncatingIfNeeded: packedFields >> 40) }
    var flags: UInt16 { UInt16(truncatingIfNeeded: packedFields >> 48) }

    func checksumMatches(_ payload: [UInt8]) -> Bool { checksum == Self.checksum(packedFields, payload) }

    func withBytes(_ body: (UnsafeRawBufferPointer) -> Void) {
        withUnsafeTemporaryAllocation(byteCount: Frame.headerBytes, alignment: 8) { bytes in
            bytes.storeBytes(of: packedFields.littleEndian, as: UInt64.self)
            bytes.storeBytes(of: checksum.littleEndian, toByteOffset: 8, as: UInt32.self)
            body(UnsafeRawBufferPointer(bytes))
        }
    }

    private static func checksum(_ word: UInt64, _ payload: [UInt8]) -> UInt32 {
        let start = withUnsafeBytes(of: word.littleEndian) { CRC32C.checksum($0) }
        return payload.withUnsafeBytes { CRC32C.checksum($0, continuing: start) }
    }
}
