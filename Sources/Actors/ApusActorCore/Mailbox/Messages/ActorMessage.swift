import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// A message from one actor to another, or the response to such a message (W60).
package struct ActorMessage: Hashable, Sendable {
    /// The newest encoding version. Version 2 appends the trace context, and version 3 the work hash. Version
    /// 4 has the layout of version 3, and marks a one-way call. Version 5 marks `hasUnregisteredTarget`, and
    /// version 6 `followsMessages`. Version 7 puts `repeatedWorkID` before a message of another version. A
    /// message is written in the oldest version that can represent it.
    package static let version: UInt8 = 7
    /// The maximum size of a body, input or output.
    package static let payloadBytesMax = 1 << 20

    package enum Content: Hashable, Sendable {
        /// Enqueues a message at the target.
        case send(queue: String, body: [UInt8], MessageDelivery)
        /// Calls an action of the target, which sends a response.
        case call(action: String, input: [UInt8])
        /// Enqueues a message at the target, and awaits its reply.
        case request(queue: String, body: [UInt8], MessageOptions)
        /// Creates the target unless it exists. An omitted input is the JSON value `null`.
        case create(input: [UInt8])
        /// Destroys the target if it exists.
        case destroy
        /// Starts the target as a child run of the sender.
        case startChild(ChildCall)
        /// Cancels, rolls back or closes a child run of the sender.
        case endChild(ChildCall)
        /// Cancels the target's run. The command is the document of a `Steering`.
        case cancelRun(command: [UInt8])
        /// Awaits the end of the target's run. The target discards the wait after the timeout.
        case awaitRun(timeoutMillis: UInt64?)
        /// Ends the sender's earlier `awaitRun`, which had this message number. It has no response.
        case withdrawWait(call: UInt64)
        /// An encoded `LimitMessage`.
        case limit(message: [UInt8], usesLimitFlow: Bool)
        /// Continues the sender's resend of its undelivered messages whose numbers are below `endNumber`.
        case finishResend(endNumber: UInt64)
        /// The response to the call with this message number, as encoded by the host.
        case answer(to: UInt64, reply: [UInt8])
        /// Returns an undeliverable message to its sender, with the error as encoded by the host. Delivery
        /// options other than the defaults need format version 6.
        case returned(queue: String, body: [UInt8], error: [UInt8], MessageDelivery = MessageDelivery())
    }

    package var sender: ActorAddress
    package var target: ActorAddress
    /// The ID of the actor that made the request: the sender of a request, or the target of a response. It
    /// distinguishes that actor from a later actor at the same address.
    package var actorID: ActorID
    package var content: Content
    /// The encoded `TraceContext` of the operation that sent the message.
    package var encodedTrace: [UInt8]?
    /// A hash of the sending operation and its input. Unlike the message number, it stays the same when a
    /// restored run repeats the operation.
    package var workHash: UInt64?
    /// For a resent one-way call, the bytes from which the idempotency key of the failed call was derived.
    package var repeatedWorkID: [UInt8]?
    /// Whether the caller expects no response. If a one-way call fails, the sender receives a `returned`
    /// message.
    package var isOneWay: Bool = false
    /// Whether the target's kind is unregistered on the sending node. If so, delivery does not wait for a
    /// deployment to add that kind. The flag is encoded as an extra leading byte with the value 5.
    package var hasUnregisteredTarget: Bool = false
    /// Whether this answer travels in the request flow, behind its sender's earlier messages to the same
    /// target (W62). The flag is encoded as an extra leading byte with the value 6.
    package var followsMessages: Bool = false

    package init(sender: ActorAddress, target: ActorAddress, actorID: ActorID, content: Content) {
        self.sender = sender
        self.target = target
        self.actorID = actorID
        self.content = content
    }

    /// When a returned message that moves to another actor was first reported, in microseconds since 1970. It
    /// is encoded as the work hash, which responses do not use.
    package var reportedAt: UInt64? {
        get { isResponse ? workHash : nil }
        set { workHash = newValue }
    }

    /// Whether this is a response or a returned message.
    package var isResponse: Bool {
        switch content {
        case .answer, .returned: true
        default: false
        }
    }

    /// Whether this is the response to a call.
    package var isAnswer: Bool { if case .answer = content { true } else { false } }

    package var route: MessageRoute { MessageRoute(from: sender, to: target) }

    /// Whether this call destroys its target.
    package var destroysTarget: Bool { if case .destroy = content { true } else { false } }

    package var flow: MessageFlow {
        if case .limit(_, usesLimitFlow: true) = content, target.isLimit { return .limit }
        return isResponse && !followsMessages ? .answer : .request
    }

    /// The approximate size in storage.
    package var byteCount: Int { 512 + contentByteCount + (encodedTrace?.count ?? 0) }

    private var contentByteCount: Int {
        switch content {
        case .send(let queue, let body, _): queue.utf8.count + body.count
        case .call(let action, let input): action.utf8.count + input.count
        case .request(let queue, let body, let options):
            // Percent-encoding can triple the key.
            queue.utf8.count + body.count + 3 * (options.deduplicationKey?.utf8.count ?? 0)
        case .create(let input), .cancelRun(let input), .limit(let input, _): input.count
        case .startChild(let child): child.request.input?.count ?? 0
        case .destroy, .endChild, .awaitRun, .withdrawWait, .finishResend: 0
        case .answer(_, let reply): reply.count
        case .returned(let queue, let body, let error, _): queue.utf8.count + body.count + error.count
        }
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: byteCount)
        if let repeatedWorkID {
            writer.byte(7)
            writer.blob(repeatedWorkID)
        }
        if followsMessages {
            writer.byte(6)
        } else if hasUnregisteredTarget {
            writer.byte(5)
        }
        writer.byte(isOneWay ? 4 : workHash != nil ? 3 : encodedTrace != nil ? 2 : 1)
        writer.address(sender)
        writer.address(target)
        writer.varint(actorID.rawValue)
        switch content {
        case .send(let queue, let body, let delivery):
            writer.byte(1)
            writer.string(queue)
            writer.blob(body)
            delivery.write(to: &writer)
        case .answer(let number, let reply):
            writer.byte(3)
            writer.varint(number)
            writer.blob(reply)
        case .returned(let queue, let body, let error, let delivery):
            writer.byte(delivery.isDefault ? 4 : 5)
            writer.string(queue)
            writer.blob(body)
            writer.blob(error)
            if !delivery.isDefault { delivery.write(to: &writer) }
        default:
            // Every other content is a call.
            guard let call = content.storedCall else { preconditionFailure("a call has a stored form") }
            writer.byte(2)
            writer.string(call.name)
            writer.blob(call.argument)
        }
        if workHash != nil || isOneWay {
            writer.fixed(workHash ?? 0)
            writer.optional(encodedTrace) { $0.blob($1) }
        } else if let encodedTrace {
            writer.blob(encodedTrace)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ActorMessage {
        var reader = ByteReader(bytes)
        var first: UInt8 = try reader.byte()
        var repeatedWorkID: [UInt8]?
        if first == 7 {
            repeatedWorkID = try reader.blob()
            first = try reader.byte()
        }
        let version = first == 5 || first == 6 ? try reader.byte() : first
        guard 1...4 ~= version else {
            throw .version(what: "actor message", found: UInt64(version), newest: UInt64(Self.version))
        }
        let sender = try reader.address()
        let target = try reader.address()
        let actorID = ActorID(rawValue: try reader.varint())
        let content: Content
        switch try reader.byte() {
        case 1:
            let queue = try reader.string()
            let body = try reader.blob()
            content = .send(queue: queue, body: body, try MessageDelivery.read(&reader))
        case 2:
            let action = try reader.string()
            content = Content(storedCall: SentMessage.Request(name: action, argument: try reader.blob()))
        case 3:
            let number = try reader.varint()
            content = .answer(to: number, reply: try reader.blob())
        case let tag where tag == 4 || tag == 5:
            let queue = try reader.string()
            let body = try reader.blob()
            let error = try reader.blob()
            let delivery = tag == 5 ? try MessageDelivery.read(&reader) : MessageDelivery()
            content = .returned(queue: queue, body: body, error: error, delivery)
        case let tag: throw .unknown(what: "message content", value: UInt64(tag))
        }
        var message = ActorMessage(sender: sender, target: target, actorID: actorID, content: content)
        (message.isOneWay, message.hasUnregisteredTarget) = (version == 4, first == 5)
        message.followsMessages = first == 6
        message.repeatedWorkID = repeatedWorkID
        guard message.isAnswer || !message.followsMessages else {
            throw .invalid("only an answer can follow messages")
        }
        if version > 2 {
            message.workHash = try reader.fixed(UInt64.self)
            message.encodedTrace = try reader.optional { reader throws(WireError) in try reader.blob() }
        } else if version > 1 {
            message.encodedTrace = try reader.blob()
        }
        try reader.finish()
        return message
    }
}

/// The options for enqueuing a message.
package struct MessageDelivery: Hashable, Sendable {
    /// The delay between the message's arrival and its availability.
    package var delayMicros: UInt64
    /// From 0 to 9. Higher priorities are delivered first.
    package var priority: UInt8
    package var deduplicationKey: String?

    package init(delayMicros: UInt64 = 0, priority: UInt8 = 0, deduplicationKey: String? = nil) {
        self.delayMicros = delayMicros
        self.priority = priority
        self.deduplicationKey = deduplicationKey
    }

    var isDefault: Bool { self == MessageDelivery() }

    func write(to writer: inout ByteWriter) {
        writer.varint(delayMicros)
        writer.byte(priority)
        writer.optional(deduplicationKey) { $0.string($1) }
    }

    static func read(_ reader: inout ByteReader) throws(WireError) -> MessageDelivery {
        let delay = try reader.varint()
        let priority = try reader.byte()
        let key = try reader.optional { reader throws(WireError) in try reader.string() }
        return MessageDelivery(delayMicros: delay, priority: priority, deduplicationKey: key)
    }
}
