import ApusBase

/// A position in a durable stream, after which a reader can resume.
///
/// An offset contains a checksum of the events up to it. It is therefore rejected by a stream that has the
/// same name but different events, for example after you restore a backup or recreate the actor.
public struct StreamOffset: Hashable, Sendable, LosslessStringConvertible {
    package var index: UInt64
    package var checksum: UInt32

    package init(index: UInt64, checksum: UInt32) {
        self.index = index
        self.checksum = checksum
    }

    /// Parses the text form of an offset, such as `17-9f3a21bc`.
    public init?(_ description: String) {
        let parts = description.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count == 2, parts[1].utf8.count == 8, let checksum = UInt32(parts[1], radix: 16),
            let index = try? UInt64(parts[0])?.validatedCounter("an offset")
        else { return nil }
        self.init(index: index, checksum: checksum)
    }

    public var description: String { "\(index)-" + UInt64(checksum).hexadecimal(digits: 8) }

    /// Returns the offset of the next event, given that event's encoded bytes.
    func next(_ bytes: [UInt8]) -> StreamOffset {
        let hash = XXH64.hash(bytes, seed: UInt64(checksum))
        return StreamOffset(index: index + 1, checksum: UInt32(truncatingIfNeeded: hash))
    }

    func write(to writer: inout ByteWriter) {
        writer.varint(index)
        writer.fixed(checksum)
    }

    static func read(from reader: inout ByteReader) throws(WireError) -> StreamOffset {
        StreamOffset(index: try reader.varint().validatedCounter("an offset"), checksum: try reader.fixed())
    }
}

extension StreamOffset: Codable {
    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        let text = try container.decode(String.self)
        guard let offset = StreamOffset(text) else {
            throw DecodingError.dataCorruptedError(
                in: container, debugDescription: "\"\(text)\" is not a stream offset")
        }
        self = offset
    }

    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(description)
    }
}

/// The position at which a reader starts.
public enum StreamPosition: Hashable, Sendable, LosslessStringConvertible {
    /// The first event. Fails with `stream.expired` if the stream no longer retains it.
    case beginning
    /// The oldest event that the stream retains.
    case oldest
    /// The next event to be written. If the stream has already ended, the reader receives only its final
    /// event.
    case latest
    /// The event after this offset.
    case after(StreamOffset)

    /// Parses `beginning`, `oldest`, `latest` or an offset.
    public init?(_ description: String) {
        let named = [Self.beginning, .oldest, .latest].first { $0.description == description }
        guard let start = named ?? StreamOffset(description).map(Self.after) else { return nil }
        self = start
    }

    public var description: String {
        switch self {
        case .beginning: "beginning"
        case .oldest: "oldest"
        case .latest: "latest"
        case .after(let offset): offset.description
        }
    }
}
