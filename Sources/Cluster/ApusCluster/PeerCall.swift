import ApusBase
import ApusProtocol

/// A call from one node to the owner of an actor.
///
/// Layout: `version u8 | id varint | [8 u8 | destination varint] | kind u8 | body`.
///
/// Version 1, which the previous release still sends, lacks the request's origin, `stream`, and the `credit`
/// and `search` calls.
/// Version 3 appends a request's `callingActor`, and requires format version 11.
package struct PeerCall: Sendable {
    package enum Body: Sendable {
        case request(ActorRequest)
        /// Cancels the call with the same ID.
        case abandon
        /// Requests a page of the actors that the node owns.
        case list(kind: String?, after: ActorAddress?, limit: Int)
        /// Subscribes to an event. Without `start`, the events have no positions.
        case subscribe(event: String, of: ActorAddress, start: EventStart?)
        case unsubscribe
        /// Grants the producer of a streamed reply permission to send this many more bytes.
        case credit(Int)
        /// Searches the partitions that the node owns. The response document is an encoded `SearchResult`.
        case search(ActorSearch)
    }

    package static let version: UInt8 = 3
    /// The maximum flow-control credit, in bytes. The limit is larger than any stream needs, and prevents
    /// overflow when credits are added.
    static let creditMax = 1 << 30
    static let listMax = 1_000
    private static let destinationTag: UInt8 = 8
    /// Encodes that `createsAbsentActor` is false. It is the unused bit of the caller's scopes, which earlier
    /// releases ignore and relay unchanged.
    private static let existingActorBit: AccessScopes = AccessScopes(rawValue: 0x80)

    /// The call ID, which is unique within the calling process.
    package var id: UInt64
    package var body: Body
    /// The initial flow-control credit and resume position for a streamed reply, or nil if the caller does
    /// not accept streamed replies.
    package var stream: StreamStart?
    /// The node to which the receiver relays a list or a search (D110).
    package var destination: NodeID?

    package init(id: UInt64, body: Body, stream: StreamStart? = nil, destination: NodeID? = nil) {
        self.destination = destination
        self.id = id
        self.body = body
        self.stream = stream
    }

    package func encoded() -> [UInt8] {
        var version: UInt8 = 2
        if case .request(let request) = body, request.callingActor != nil { version = 3 }
        var writer = ByteWriter(version: version, capacity: 128)
        writer.varint(id)
        if let destination {
            writer.byte(Self.destinationTag)
            writer.varint(destination.rawValue)
        }
        switch body {
        case .request(var request):
            writer.byte(1)
            writer.request(request)
            if !request.createsAbsentActor { request.context?.scopes.insert(Self.existingActorBit) }
            writer.optional(request.encodedOrigin) { $0.blob($1) }
            writer.optional(stream) { $0.streamStart($1) }
            if let caller = request.callingActor { writer.address(caller) }
        case .abandon: writer.byte(2)
        case .list(let kind, let after, let limit):
            writer.byte(3)
            writer.optional(kind) { $0.string($1) }
            writer.optional(after) { $0.address($1) }
            writer.varint(limit)
        case .subscribe(let event, let actor, let start):
            writer.byte(4)
            writer.string(start?.encodedEventName(event) ?? event)
            writer.address(actor)
        case .unsubscribe: writer.byte(5)
        case .credit(let credit):
            writer.byte(6)
            writer.varint(credit)
        case .search(let search):
            writer.byte(7)
            search.write(to: &writer)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> PeerCall {
        var reader = ByteReader(bytes)
        let (version, id) = try reader.readMessageHeader("call between nodes", newest: version)
        let body: Body
        var stream: StreamStart?
        var destination: NodeID?
        if reader.peek() == destinationTag {
            _ = try reader.byte()
            destination = NodeID(rawValue: try reader.varint())
        }
        switch try reader.byte() {
        case 1:
            var request = try reader.request()
            if version > 1 {
                let origin = try reader.optional { reader throws(WireError) in
                    try RequestOrigin.decode(try reader.blob())
                }
                request.context = origin?.client
                let removedBit: AccessScopes? = request.context?.scopes.remove(existingActorBit)
                request.createsAbsentActor = removedBit == nil
                if request.context == nil { request.actorTrace = origin?.trace }
                stream = try reader.optional { reader throws(WireError) in try reader.streamStart() }
            }
            if version > 2 { request.callingActor = try reader.address() }
            body = .request(request)
        case 2: body = .abandon
        case 3:
            let kind = try reader.optional { reader throws(WireError) in try reader.string() }
            let after = try reader.optional { reader throws(WireError) in try reader.address() }
            body = .list(kind: kind, after: after, limit: try reader.count("actors", limit: listMax))
        case 4:
            let (event, start) = EventStart.parse(try reader.string())
            body = .subscribe(event: event, of: try reader.address(), start: start)
        case 5: body = .unsubscribe
        case 6 where version > 1: body = .credit(try reader.count("credit", limit: creditMax))
        case 7 where version > 1: body = .search(try ActorSearch(from: &reader))
        case let kind: throw .unknown(what: "call between nodes", value: UInt64(kind))
        }
        try reader.finish()
        return PeerCall(id: id, body: body, stream: stream, destination: destination)
    }
}

/// The event position after which a subscription starts.
///
/// It is encoded in the event name as `@POSITION NAME`, which cannot match a declared event.
package struct EventStart: Hashable, Sendable {
    /// The last position received, or nil to start with all retained events.
    package var lastPosition: String?

    /// Creates a start position. A malformed position is treated as nil, because clients can send arbitrary
    /// text.
    package init(after position: String?) {
        lastPosition = position.flatMap {
            $0.utf8.allSatisfy(Self.isPartOfPosition) && !$0.isEmpty ? $0 : nil
        }
    }

    private static func isPartOfPosition(_ byte: UInt8) -> Bool {
        0x30...0x39 ~= byte || byte == UInt8(ascii: ".")
    }

    fileprivate func encodedEventName(_ event: String) -> String { "@\(lastPosition ?? "") \(event)" }

    fileprivate static func parse(_ text: String) -> (event: String, start: EventStart?) {
        guard text.first == "@", let space = text.firstIndex(of: " ") else { return (text, nil) }
        let start = EventStart(after: String(text[text.index(after: text.startIndex)..<space]))
        return (String(text[text.index(after: space)...]), start)
    }
}

/// The owner's response to a `PeerCall`.
///
/// Layout: `version u8 | id varint | kind u8 | body`.
package struct PeerResponse: Sendable {
    package enum Body: Sendable {
        case reply(ActorReply)
        case failure(ActorError)
        /// An event for a subscription. `at` is the event's position, and is nil unless the subscription
        /// included an `EventStart`. For `isPartial`, see `EventDelivery`.
        case event(Payload, at: String? = nil, isPartial: Bool = false)
        /// Ends a subscription with the given error.
        case ending(ActorError)
        /// A part of a streamed reply.
        case part(ReplyPart)
    }

    package static let version: UInt8 = 2
    /// The maximum number of error metadata entries that every release can decode. Further entries are not
    /// sent.
    static let metadataMax = 256

    package var id: UInt64
    package var body: Body

    package init(id: UInt64, body: Body) {
        self.id = id
        self.body = body
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: 128)
        writer.varint(id)
        switch body {
        case .reply(let reply):
            writer.byte(1)
            writer.reply(reply)
        case .failure(let error):
            writer.byte(2)
            writer.error(error)
        case .event(let payload, nil, _):
            writer.byte(3)
            writer.blob(payload.bytes)
        case .event(let payload, let position?, let isPartial):
            writer.byte(5)
            writer.blob(payload.bytes)
            writer.string(position)
            writer.bool(isPartial)
        case .ending(let error):
            writer.byte(4)
            writer.error(error)
        case .part(let part):
            writer.byte(6)
            writer.part(part)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> PeerResponse {
        var reader = ByteReader(bytes)
        let (version, id) = try reader.readMessageHeader("response between nodes", newest: version)
        let body: Body
        switch try reader.byte() {
        case 1: body = .reply(try reader.reply())
        case 2: body = .failure(try reader.error())
        case 3: body = .event(Payload(try reader.blob()))
        case 4: body = .ending(try reader.error())
        case 5:
            let payload = Payload(try reader.blob())
            let position = try reader.string()
            body = .event(payload, at: position, isPartial: try reader.bool())
        case 6 where version > 1: body = .part(try reader.part())
        case let kind: throw .unknown(what: "response between nodes", value: UInt64(kind))
        }
        try reader.finish()
        return PeerResponse(id: id, body: body)
    }
}

extension ByteReader {
    /// Reads the version and the ID with which every call and response starts.
    fileprivate mutating func readMessageHeader(
        _ what: String, newest: UInt8
    ) throws(WireError) -> (version: UInt8, id: UInt64) {
        let found = try checkVersion(of: what, newest: newest)
        return (found, try varint())
    }
}
