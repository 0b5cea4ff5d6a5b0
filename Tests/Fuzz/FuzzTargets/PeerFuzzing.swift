import ApusBase
import ApusCluster
import ApusProtocol

/// Fuzz targets for the requests, responses and message batches that nodes forward to each other.
extension FuzzTarget {
    package static let peerCall = FuzzTarget("PeerCall", corpus: calls) { bytes in
        guard let call = try? PeerCall.decode(bytes) else { return nil }
        let written = call.encoded()
        return (try? PeerCall.decode(written))?.encoded() == written ? nil : "a call changed on its way"
    }

    package static let peerReply = FuzzTarget("PeerAnswer", corpus: peerReplies) { bytes in
        guard let answer = try? PeerResponse.decode(bytes) else { return nil }
        let written = answer.encoded()
        return (try? PeerResponse.decode(written))?.encoded() == written
            ? nil : "an answer changed on its way"
    }

    package static let mailFrame = FuzzTarget(
        "MessageBatchFrame", corpus: [MessageBatchFrame(id: 300, [1, 2]).encoded()]
    ) {
        bytes in
        guard let mail = try? MessageBatchFrame.decode(bytes) else { return nil }
        return (try? MessageBatchFrame.decode(mail.encoded())) == mail ? nil : "messages changed on their way"
    }

    private static let calls: [[UInt8]] = {
        guard let kind = try? ActorKind("cart"), let key = try? ActorKey(["a", "b"]) else { return [] }
        let actor = ActorAddress(kind: kind, key: key)
        let session = RequestIdentity.session(SessionID(high: 1, low: 2), sequence: 3, acknowledged: 2)
        let operations: [ActorRequest.Operation] = [
            .getOrCreate(input: Payload("1")), .action("add", input: Payload("5")), .describe,
            .send(queue: "q", body: Payload("{}"), options: MessageOptions(deduplicationKey: "k")),
            .request(queue: "q", body: Payload("{}"), timeoutMillis: 5), .destroy,
        ]
        let bodies: [PeerCall.Body] =
            operations.map {
                .request(
                    ActorRequest(target: actor, operation: $0, identity: session, timeLeftMillis: 9))
            } + [
                .abandon, .unsubscribe, .list(kind: "cart", after: actor, limit: 10),
                .subscribe(event: "e", of: actor, start: nil),
                .subscribe(event: "e", of: actor, start: EventStart(after: "57.3")),
            ]
        let raw = RawRequest(method: "GET", target: "/a", headers: [RawHeader("h", "v")], body: [255])
        var request = ActorRequest(target: actor, operation: .http(raw))
        request.context = RequestContext(name: "ann")
        let streamed = PeerCall(id: 300, body: .request(request), stream: StreamStart(position: "7"))
        return (bodies + [.credit(9), .search(ActorSearch(ActorFilter(statuses: ["failed"])))]).map {
            PeerCall(id: 300, body: $0).encoded()
        } + [streamed.encoded()]
    }()

    private static let peerReplies: [[UInt8]] = {
        let error = ActorError("full", "no room", group: "queue", metadata: ["a": "1"])
        let bodies: [PeerResponse.Body] = [
            .reply(.created(true, Payload("{}"))), .reply(.output(Payload("2"))), .reply(.accepted(77)),
            .reply(.timedOut), .failure(error), .event(Payload("4")),
            .event(Payload("5"), at: "57.3"), .ending(error), .part(.opened), .part(.bytes([255])),
            .part(.value(Payload("6"), position: "7")),
            .part(.head(status: 200, headers: [RawHeader("h", "v")])),
        ]
        return bodies.map { PeerResponse(id: 300, body: $0).encoded() }
    }()
}
