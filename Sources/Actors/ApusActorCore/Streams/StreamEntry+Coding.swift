import ApusBase
import ApusProtocol

/// Binary encoding for storage. An encoded event consists of a version, the content and the offset's
/// checksum.
extension StreamEntry {
    /// Version 2 adds `discardedCount` after the content. Only an event with that count uses it.
    private static let newestVersion: UInt8 = 2
    /// The abandonment reasons, indexed by their stored codes. Do not reorder them.
    private static let reasons: [StreamAbandonment] = [.failed, .interrupted, .cancelled, .rewound]

    /// Creates the event that follows `previous`, and returns it with its binary encoding.
    package static func encode(
        _ kind: Kind, discardedCount: Int? = nil, after previous: StreamOffset
    ) -> (StreamEntry, bytes: [UInt8]) {
        var writer = ByteWriter(version: discardedCount == nil ? 1 : newestVersion, capacity: 64)
        switch kind {
        case .started(let attempt, let step, let number):
            writer.byte(1)
            writer.varint(attempt)
            writer.string(step)
            writer.varint(number)
        case .value(let value, let attempt):
            writer.byte(2)
            writer.varint(attempt ?? 0)
            writer.blob(value)
        case .completed(let attempt):
            writer.byte(3)
            writer.varint(attempt)
        case .abandoned(let attempt, let reason):
            writer.byte(4)
            writer.varint(attempt)
            writer.varint(reasons.firstIndex(of: reason) ?? 0)
        case .end(.finished): writer.byte(5)
        case .end(.failed(let message)):
            writer.byte(6)
            writer.string(message)
        case .end(.cancelled): writer.byte(7)
        case .end(.destroyed): writer.byte(8)
        }
        if let discardedCount { writer.varint(discardedCount) }
        let offset = previous.next(writer.bytes)
        writer.fixed(offset.checksum)
        return (StreamEntry(offset: offset, kind: kind, discardedCount: discardedCount), writer.bytes)
    }

    package static func decode(_ bytes: [UInt8], index: UInt64) throws(WireError) -> StreamEntry {
        var reader = try ByteReader(versioned: bytes, "a stream event", newest: newestVersion)
        let kind = try readKind(from: &reader)
        let discardedCount: Int? = bytes[0] > 1 ? try reader.int() : nil
        let offset = StreamOffset(
            index: try index.validatedCounter("an offset"), checksum: try reader.fixed())
        try reader.finish()
        return StreamEntry(offset: offset, kind: kind, discardedCount: discardedCount)
    }

    private static func readKind(from reader: inout ByteReader) throws(WireError) -> Kind {
        switch try reader.byte() {
        case 1:
            return .started(attempt: try reader.int(), step: try reader.string(), number: try reader.int())
        case 2:
            let attempt = try reader.int()
            return .value(try reader.blob(), attempt: attempt == 0 ? nil : attempt)
        case 3: return .completed(attempt: try reader.int())
        case 4:
            let attempt = try reader.int()
            let code = try reader.int()
            guard code < reasons.count else { throw .unknown(what: "abandonment", value: UInt64(code)) }
            return .abandoned(attempt: attempt, reason: reasons[code])
        case 5: return .end(.finished)
        case 6: return .end(.failed(try reader.string()))
        case 7: return .end(.cancelled)
        case 8: return .end(.destroyed)
        case let tag: throw .unknown(what: "stream event", value: UInt64(tag))
        }
    }
}

extension ByteReader {
    mutating func int() throws(WireError) -> Int {
        Int(try varint().validatedCounter("a number in a stream"))
    }
}

/// The JSON form that readers receive.
extension StreamEntry {
    package var json: Payload {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(80 + (value?.count ?? 0))
        func member(_ name: String, _ text: String) {
            JSONWriter.append(raw: ",\"\(name)\":", to: &bytes)
            JSONWriter.append(string: text, to: &bytes)
        }
        func begin(_ type: String, _ attempt: Int?) {
            JSONWriter.append(raw: "{\"offset\":\"\(offset.description)\",\"type\":\"\(type)\"", to: &bytes)
            guard let attempt else { return }
            JSONWriter.append(raw: ",\"attempt\":", to: &bytes)
            JSONWriter.append(integer: UInt64(attempt), to: &bytes)
        }
        switch kind {
        case .started(let attempt, let step, let number):
            begin("started", attempt)
            member("step", step)
            JSONWriter.append(raw: ",\"number\":\(number)", to: &bytes)
        case .value(let value, let attempt):
            begin("value", attempt)
            JSONWriter.append(raw: ",\"value\":", to: &bytes)
            bytes += value
        case .completed(let attempt): begin("completed", attempt)
        case .abandoned(let attempt, let reason):
            begin("abandoned", attempt)
            member("reason", reason.rawValue)
            if let discardedCount { JSONWriter.append(raw: ",\"discarded\":\(discardedCount)", to: &bytes) }
        case .end(let end):
            begin("end", nil)
            switch end {
            case .finished: member("status", "finished")
            case .cancelled: member("status", "cancelled")
            case .destroyed: member("status", "destroyed")
            case .failed(let message):
                member("status", "failed")
                member("message", message)
            }
        }
        bytes.append(UInt8(ascii: "}"))
        return Payload(bytes)
    }

    /// Parses an event. Returns nil for a type of event that a newer release added.
    package static func parse(_ json: [UInt8]) throws(ActorError) -> StreamEntry? {
        let malformed = ActorError(.unreadableReply, "the stream event is malformed")
        guard let members = try? JSONSlice.members(of: json.span) else { throw malformed }
        func text(_ name: String) throws(ActorError) -> String {
            guard let text = members[name]?.string(in: json.span) else { throw malformed }
            return text
        }
        func number(_ name: String) throws(ActorError) -> Int {
            guard let number = members[name]?.integer(in: json.span) else { throw malformed }
            return Int(clamping: number)
        }
        guard let offset = StreamOffset(try text("offset")) else { throw malformed }
        let kind: Kind
        var discardedCount: Int?
        switch try text("type") {
        case "started":
            kind = .started(
                attempt: try number("attempt"), step: try text("step"), number: try number("number"))
        case "value":
            guard let value = members["value"]?.payload(in: json.span) else { throw malformed }
            kind = .value(value.bytes, attempt: try? number("attempt"))
        case "completed": kind = .completed(attempt: try number("attempt"))
        case "abandoned":
            let reason = StreamAbandonment(rawValue: try text("reason")) ?? .interrupted
            kind = .abandoned(attempt: try number("attempt"), reason: reason)
            discardedCount = try? number("discarded")
        case "end":
            switch try text("status") {
            case "finished": kind = .end(.finished)
            case "cancelled": kind = .end(.cancelled)
            case "destroyed": kind = .end(.destroyed)
            case let status: kind = .end(.failed((try? text("message")) ?? status))
            }
        default: return nil
        }
        return StreamEntry(offset: offset, kind: kind, discardedCount: discardedCount)
    }
}
