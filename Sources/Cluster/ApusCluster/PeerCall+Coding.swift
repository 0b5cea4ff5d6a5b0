import ApusBase
import ApusProtocol

/// The wire encoding of requests, replies and errors between nodes. Request payloads are JSON, already
/// validated by the gateway that accepted the client's request.
extension ByteWriter {
    mutating func request(_ request: ActorRequest) {
        address(request.target)
        optional(request.timeLeftMillis) { $0.varint($1) }
        switch request.identity {
        case nil: byte(0)
        case .session(let session, let sequence, let acknowledged):
            byte(1)
            fixed(session.high)
            fixed(session.low)
            varint(sequence)
            varint(acknowledged)
        case .key(let key):
            byte(request.caller == nil ? 2 : 3)
            string(key)
            if let caller = request.caller { string(caller) }
        }
        operation(request.operation)
    }

    private mutating func operation(_ operation: ActorRequest.Operation) {
        switch operation {
        case .getOrCreate(let input), .create(let input):
            if case .create = operation { byte(2) } else { byte(1) }
            optional(input) { $0.blob($1.bytes) }
        case .describe: byte(3)
        case .history: byte(4)
        case .action(let name, let input):
            byte(5)
            string(name)
            blob(input.bytes)
        case .send(let queue, let body, let options):
            byte(6)
            string(queue)
            blob(body.bytes)
            self.options(options)
        case .request(let queue, let body, let timeoutMillis, let options):
            byte(7)
            string(queue)
            blob(body.bytes)
            optional(timeoutMillis) { $0.varint($1) }
            self.options(options)
        case .destroy: byte(8)
        case .http(let request):
            byte(9)
            string(request.method)
            string(request.target)
            headers(request.headers)
            blob(request.body)
        case .blob(.write(let write)) where write.origin != .trusted:
            byte(10)
            self.write(write)
        case .blob(.read(let id, let offset, isBinary: true)):
            byte(11)
            string(id)
            varint(offset)
        case .job(.blob(let lease, .write(let write))):
            byte(12)
            string(lease.description)
            self.write(write)
        // Encode all other operations as actions with reserved names, so that a node on an older release can
        // decode and reject them.
        default: self.operation(.action(operation.definition.action, input: operation.input))
        }
    }

    private mutating func write(_ write: BlobWrite) {
        string(write.id)
        for text in [write.name, write.contentType] { optional(text) { $0.string($1) } }
        if case .webhook(let holder, let queue, let eventKey) = write.origin {
            bool(true)
            for text in [holder, queue, eventKey] { string(text) }
        } else {
            bool(false)
        }
        varint(write.offset)
        optional(write.size) { $0.varint($1) }
        optional(write.fingerprint) { $0.varint($1) }
        blob(write.bytes)
    }

    private mutating func options(_ options: MessageOptions) {
        varint(options.delayMillis)
        byte(options.priority)
        optional(options.deduplicationKey) { $0.string($1) }
    }

    mutating func reply(_ reply: ActorReply) {
        switch reply {
        case .created(let isNew, let payload):
            byte(1)
            bool(isNew)
            blob(payload.bytes)
        case .document(let payload):
            byte(2)
            blob(payload.bytes)
        case .output(let payload):
            byte(3)
            blob(payload.bytes)
        case .accepted(let number):
            byte(4)
            varint(number)
        case .completed(let payload):
            byte(5)
            blob(payload.bytes)
        case .timedOut: byte(6)
        case .destroyed: byte(7)
        }
    }

    mutating func streamStart(_ start: StreamStart) {
        signed(Int64(start.credit))
        optional(start.position) { $0.string($1) }
    }

    mutating func part(_ part: ReplyPart) {
        switch part {
        case .opened: byte(1)
        case .value(let value, let position), .event(let value, let position, _):
            byte(2)
            blob(value.bytes)
            optional(position) { $0.string($1) }
        case .head(let status, let headers):
            byte(3)
            varint(status)
            self.headers(headers)
        case .bytes(let bytes):
            byte(4)
            blob(bytes)
        }
    }

    private mutating func headers(_ headers: [RawHeader]) {
        varint(headers.count)
        for header in headers {
            string(header.name)
            string(header.value)
        }
    }

    mutating func error(_ error: ActorError) {
        string(error.group)
        string(error.code)
        string(error.message)
        let metadata = error.metadata.sorted { $0.key < $1.key }.prefix(PeerResponse.metadataMax)
        varint(metadata.count)
        for (key, value) in metadata {
            string(key)
            string(value)
        }
    }
}

extension ByteReader {
    mutating func request() throws(WireError) -> ActorRequest {
        let target = try address()
        let timeLeft = try optional { reader throws(WireError) in try reader.varint() }
        let identity: RequestIdentity?
        var caller: String?
        switch try byte() {
        case 0: identity = nil
        case 1:
            let session = SessionID(high: try fixed(), low: try fixed())
            let sequence = try varint().validatedCounter("a request's number")
            identity = .session(
                session, sequence: sequence, acknowledged: try varint().validatedCounter("a request's number")
            )
        case 2: identity = .key(try string())
        case 3: (identity, caller) = (.key(try string()), try string())
        case let kind: throw .unknown(what: "request identity", value: UInt64(kind))
        }
        var request = ActorRequest(
            target: target, operation: try operation(), identity: identity, timeLeftMillis: timeLeft)
        request.caller = caller
        return request
    }

    private mutating func operation() throws(WireError) -> ActorRequest.Operation {
        switch try byte() {
        case 1: return .getOrCreate(input: try optionalPayload())
        case 2: return .create(input: try optionalPayload())
        case 3: return .describe
        case 4: return .history
        case 5:
            let name = try string()
            return ActorRequest.Operation(forwarded: name, input: try payload())
        case 6:
            let queue = try string()
            let body = try payload()
            return .send(queue: queue, body: body, options: try options())
        case 7:
            let queue = try string()
            let body = try payload()
            let timeout = try optional { reader throws(WireError) in try reader.varint() }
            return .request(queue: queue, body: body, timeoutMillis: timeout, options: try options())
        case 8: return .destroy
        case 9:
            return .http(
                RawRequest(
                    method: try string(), target: try string(), headers: try headers(), body: try blob()))
        case 10: return .blob(.write(try blobWrite()))
        case 11:
            return .blob(.read(id: try string(), offset: try count("an offset", limit: .max), isBinary: true))
        case 12:
            guard let lease = Lease(try string()) else { throw .invalid("a lease is malformed") }
            return .job(.blob(lease, .write(try blobWrite())))
        case let kind: throw .unknown(what: "request operation", value: UInt64(kind))
        }
    }

    private mutating func blobWrite() throws(WireError) -> BlobWrite {
        var write = BlobWrite(
            id: try string(), name: try bool() ? try string() : nil,
            contentType: try bool() ? try string() : nil, from: .client)
        if try bool() {
            write.origin = .webhook(holder: try string(), queue: try string(), eventKey: try string())
        }
        write.offset = try count("an offset", limit: Blob.bytesMax)
        write.size = try bool() ? try count("the bytes of a blob", limit: .max) : nil
        write.fingerprint = try bool() ? try varint() : nil
        write.bytes = try blob()
        return write
    }

    private mutating func payload() throws(WireError) -> Payload { Payload(try blob()) }

    private mutating func optionalPayload() throws(WireError) -> Payload? {
        try optional { reader throws(WireError) in try reader.payload() }
    }

    private mutating func options() throws(WireError) -> MessageOptions {
        let delay = try varint()
        let priority = try byte()
        guard priority <= MessageOptions.priorityMax else {
            throw .unknown(what: "priority", value: UInt64(priority))
        }
        return MessageOptions(
            delayMillis: delay, priority: priority,
            deduplicationKey: try optional { reader throws(WireError) in try reader.string() })
    }

    mutating func reply() throws(WireError) -> ActorReply {
        switch try byte() {
        case 1:
            let isNew = try bool()
            return .created(isNew, try payload())
        case 2: return .document(try payload())
        case 3: return .output(try payload())
        case 4: return .accepted(try varint())
        case 5: return .completed(try payload())
        case 6: return .timedOut
        case 7: return .destroyed
        case let kind: throw .unknown(what: "reply", value: UInt64(kind))
        }
    }

    mutating func streamStart() throws(WireError) -> StreamStart {
        let credit = try signed()
        guard credit.magnitude <= PeerCall.creditMax else { throw .invalid("a stream's credit is too large") }
        return StreamStart(
            credit: Int(credit), position: try optional { reader throws(WireError) in try reader.string() })
    }

    mutating func part() throws(WireError) -> ReplyPart {
        switch try byte() {
        case 1: return .opened
        case 2:
            let value = try payload()
            return .value(value, position: try optional { reader throws(WireError) in try reader.string() })
        case 3: return .head(status: try count("an HTTP status", limit: 999), headers: try headers())
        case 4: return .bytes(try blob())
        case let kind: throw .unknown(what: "reply part", value: UInt64(kind))
        }
    }

    private mutating func headers() throws(WireError) -> [RawHeader] {
        var headers: [RawHeader] = []
        for _ in 0..<(try count("headers", limit: remaining)) {
            headers.append(RawHeader(try string(), try string()))
        }
        return headers
    }

    mutating func error() throws(WireError) -> ActorError {
        let group = try string()
        let code = try string()
        let message = try string()
        var metadata: [String: String] = [:]
        for _ in 0..<(try count("error metadata", limit: PeerResponse.metadataMax)) {
            let key = try string()
            metadata[key] = try string()
        }
        return ActorError(code, message, group: group, metadata: metadata)
    }
}
