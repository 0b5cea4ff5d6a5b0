import ApusBase
import ApusProtocol
import Testing

@testable import ApusCluster

@Suite("Encoding of forwarded calls")
struct PeerCodingTests {
    private static func address(_ key: String) throws -> ActorAddress {
        try ActorAddress(kind: ActorKind("cart"), key: ActorKey([key, "x"]))
    }

    private static func requests() throws -> [ActorRequest] {
        let session = RequestIdentity.session(SessionID(high: 1, low: 2), sequence: 300, acknowledged: 7)
        let options = MessageOptions(delayMillis: 5, priority: 9, deduplicationKey: "d")
        let operations: [ActorRequest.Operation] = [
            .getOrCreate(input: nil), .getOrCreate(input: Payload("1")), .create(input: Payload("{}")),
            .describe, .history, .action("add", input: Payload("[1,2]")),
            .send(queue: "q", body: Payload("null"), options: options),
            .request(queue: "q", body: Payload("true"), timeoutMillis: nil),
            .request(queue: "q", body: Payload("true"), timeoutMillis: 0, options: options), .destroy,
        ]
        let identities: [RequestIdentity?] = [nil, session, .key("k")]
        return try operations.enumerated().map { number, operation in
            ActorRequest(
                target: try address("a"), operation: operation, identity: identities[number % 3],
                timeLeftMillis: number % 2 == 0 ? nil : UInt64(number * 1_000))
        }
    }

    @Test("Blobs have fixed encodings")
    func blobEncodingsAreStable() throws {
        var write = BlobWrite(
            id: "i", name: "n", contentType: nil, from: .webhook(holder: "h", queue: "q", eventKey: "e"))
        write.advance(to: [255], isLast: true)
        let golden: [BlobRequest: [UInt8]] = [
            .write(write): [10, 1, 105, 1, 1, 110, 0, 1, 1, 104, 1, 113, 1, 101, 0, 1, 1, 0, 1, 255],
            .read(id: "i", offset: 5, isBinary: true): [11, 1, 105, 5],
        ]
        for (use, suffix) in golden {
            let request = ActorRequest(target: try Self.address("a"), operation: .blob(use))
            let bytes = PeerCall(id: 1, body: .request(request)).encoded()
            #expect(Array(bytes.dropLast(2).suffix(suffix.count)) == suffix)
            #expect(try PeerCall.decode(bytes).encoded() == bytes)
        }
        var record = BlobRecord(id: "i", name: "n", contentType: "t")
        (record.size, record.stage, record.holder, record.expiresAt) = (5, .held, "h", 9)
        #expect(record.encoded() == [1, 1, 105, 1, 1, 110, 1, 116, 5, 1, 1, 1, 104, 1, 9, 0])
        #expect(try BlobRecord.decode(record.encoded()) == record)
    }

    @Test("The caller's identity follows its idempotency key")
    func callerFollowsKey() throws {
        var request = ActorRequest(target: try Self.address("a"), operation: .destroy, identity: .key("k"))
        request.caller = "c"
        let bytes = PeerCall(id: 1, body: .request(request)).encoded()
        #expect(bytes.suffix(8) == [3, 1, 107, 1, 99, 8, 0, 0])
        #expect(try PeerCall.decode(bytes).encoded() == bytes)
    }

    @Test("A forwarded call keeps whether it may create its actor", arguments: [true, false])
    func forwardedCallKeepsCreationRule(creates: Bool) throws {
        var request = ActorRequest(target: try Self.address("a"), operation: .action("q", input: .null))
        request.context = RequestContext(scopes: .call)
        request.createsAbsentActor = creates
        let bytes = PeerCall(id: 1, body: .request(request)).encoded()
        #expect(bytes.suffix(2) == [creates ? 0x02 : 0x82, 0])
        guard case .request(let decoded) = try PeerCall.decode(bytes).body else {
            Issue.record("expected a request")
            return
        }
        #expect(decoded.createsAbsentActor == creates)
        #expect(decoded.context == request.context)
        // The flag uses a bit that no scope may have.
        #expect(AccessScopes(rawValue: 0x80).names.isEmpty)
    }

    private static func calls() throws -> [PeerCall] {
        var calls = try requests().enumerated().map { number, request in
            PeerCall(id: UInt64(number), body: .request(request))
        }
        calls.append(PeerCall(id: 1 << 40, body: .abandon))
        calls.append(PeerCall(id: 2, body: .list(kind: nil, after: nil, limit: 100)))
        calls.append(PeerCall(id: 3, body: .list(kind: "cart", after: try address("z"), limit: 1_000)))
        calls.append(
            PeerCall(
                id: 4,
                body: .subscribe(event: "changed", of: try address("s"), start: nil)))
        for start in [nil, "57.3"] {
            let body = PeerCall.Body.subscribe(
                event: "@changes", of: try address("s"), start: EventStart(after: start))
            calls.append(PeerCall(id: 5, body: body))
        }
        calls.append(PeerCall(id: 4, body: .unsubscribe))
        return calls
    }

    private static let responses: [PeerResponse] = {
        let error = ActorError("full", "no room", group: "queue", metadata: ["b": "2", "a": "1"])
        let bodies: [PeerResponse.Body] = [
            .reply(.created(true, Payload("{}"))), .reply(.document(Payload("1"))),
            .reply(.output(Payload("2"))), .reply(.accepted(77)), .reply(.completed(Payload("3"))),
            .reply(.timedOut), .reply(.destroyed), .failure(error), .event(Payload("4")),
            .event(Payload("5"), at: "57.3", isPartial: true), .ending(error),
        ]
        return bodies.enumerated().map { number, body in
            PeerResponse(id: UInt64(number), body: body)
        }
    }()

    @Test("Request sequence numbers that could overflow on the owner are rejected")
    func overflowingSequenceNumbersAreRejected() throws {
        for (sequence, acknowledged) in [(UInt64.max - 40, UInt64(0)), (1, UInt64.max)] {
            let identity = RequestIdentity.session(
                SessionID(high: 1, low: 2), sequence: sequence, acknowledged: acknowledged)
            let request = ActorRequest(
                target: try Self.address("a"), operation: .describe, identity: identity)
            let call = PeerCall(id: 1, body: .request(request))
            #expect(throws: WireError.self) { try PeerCall.decode(call.encoded()) }
        }
    }

    @Test("A request and an error response match their golden bytes")
    func matchesGoldenBytes() throws {
        let request = ActorRequest(
            target: try Self.address("a"), operation: .action("add", input: Payload("5")),
            identity: .session(SessionID(high: 1, low: 2), sequence: 3, acknowledged: 2), timeLeftMillis: 250)
        let call = PeerCall(id: 300, body: .request(request))
        let pieces: [[UInt8]] = [
            [0xAC, 2, 1, 4], Array("cart".utf8), [2, 1, 97, 1, 120],
            [1, 0xFA, 1, 1, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3, 2, 5, 3], Array("add".utf8),
            [1, 53],
        ]
        let callBytes: [UInt8] = Array(pieces.joined())
        #expect(call.encoded() == [2] + callBytes + [0, 0])
        #expect(try PeerCall.decode([1] + callBytes).encoded() == call.encoded())
        let answer = PeerResponse(
            id: 300,
            body: .failure(ActorError("no", "m", group: "g", metadata: ["k": "v"])))
        let answerBytes: [UInt8] = [0xAC, 2, 2, 1, 103, 2, 110, 111, 1, 109, 1, 1, 107, 1, 118]
        #expect(answer.encoded() == [2] + answerBytes)
        #expect(try PeerResponse.decode([1] + answerBytes).encoded() == answer.encoded())
        #expect(MessageBatchFrame(id: 300, [9, 8]).encoded() == [1, 0xAC, 2, 9, 8])
    }

    @Test("All messages round-trip, and truncated or padded input is rejected")
    func roundTrips() throws {
        for bytes in try Self.calls().map({ $0.encoded() }) {
            #expect(try PeerCall.decode(bytes).encoded() == bytes)
            for end in 0..<bytes.count {
                #expect(throws: WireError.self) { try PeerCall.decode(Array(bytes[..<end])) }
            }
            #expect(throws: WireError.self) { try PeerCall.decode(bytes + [0]) }
        }
        for bytes in Self.responses.map({ $0.encoded() }) {
            #expect(try PeerResponse.decode(bytes).encoded() == bytes)
            for end in 0..<bytes.count {
                #expect(throws: WireError.self) { try PeerResponse.decode(Array(bytes[..<end])) }
            }
            #expect(throws: WireError.self) { try PeerResponse.decode(bytes + [0]) }
        }
        #expect(try MessageBatchFrame.decode([1, 0xAC, 2, 9, 8]) == MessageBatchFrame(id: 300, [9, 8]))
        for short in [[], [1], [1, 0xAC]] as [[UInt8]] {
            #expect(throws: WireError.self) { try MessageBatchFrame.decode(short) }
        }
    }

    @Test("Only a request with a calling actor has version three")
    func callingActorNeedsVersionThree() throws {
        let address: ActorAddress = try #require(ActorAddress(path: "a/b"))
        var request = ActorRequest(target: address, operation: .describe)
        let plain: [UInt8] = PeerCall(id: 1, body: .request(request)).encoded()
        request.callingActor = address
        let bytes: [UInt8] = PeerCall(id: 1, body: .request(request)).encoded()
        var caller = ByteWriter()
        caller.address(address)
        #expect(plain.first == 2)
        #expect(bytes == [3] + plain.dropFirst() + caller.bytes)
        #expect(try PeerCall.decode(bytes).encoded() == bytes)
    }

    @Test("A newer version is rejected with an error that includes the version number")
    func newerVersionIsRejected() {
        #expect(throws: WireError.version(what: "call between nodes", found: 4, newest: 3)) {
            try PeerCall.decode([4, 0, 2])
        }
        #expect(throws: WireError.version(what: "response between nodes", found: 3, newest: 2)) {
            try PeerResponse.decode([3, 0, 1, 6])
        }
        #expect(throws: WireError.version(what: "messages between nodes", found: 2, newest: 1)) {
            try MessageBatchFrame.decode([2, 0])
        }
    }
}
