import ApusBase
import ApusClusterCore
import ApusProtocol
import Testing

@testable import ApusCluster

@Suite("Version 2 of calls between nodes") struct PeerStreamCodingTests {
    private func request(_ operation: ActorRequest.Operation) throws -> ActorRequest {
        var request = ActorRequest(target: try #require(ActorAddress(path: "k/a")), operation: operation)
        request.context = RequestContext(name: "n", scopes: .call)
        request.stream = ReplyChannel { _ in }
        return request
    }

    @Test("Calls match their golden bytes")
    func callsMatchGoldenBytes() throws {
        let raw = RawRequest(method: "M", target: "/", headers: [RawHeader("h", "v")], body: [255])
        let call = PeerCall(
            id: 7, body: .request(try request(.http(raw))), stream: StreamStart(credit: -2, position: "p"))
        let pieces: [[UInt8]] = [
            [2, 7, 1], [1, 107, 1, 1, 97], [0, 0], [9, 1, 77, 1, 47, 1, 1, 104, 1, 118, 1, 255],
            [1, 4, 1, 2, 1, 110], [1, 3, 1, 1, 112],
        ]
        let credit = PeerCall(id: 7, body: .credit(300))
        let cases: [(PeerCall, [UInt8])] = [(call, Array(pieces.joined())), (credit, [2, 7, 6, 0xAC, 2])]
        for (call, bytes) in cases {
            #expect(call.encoded() == bytes)
            #expect(try PeerCall.decode(bytes).encoded() == bytes)
            #expect(throws: WireError.self) { try PeerCall.decode([1] + bytes.dropFirst()) }
        }
    }

    @Test("A job's blob part is forwarded as bytes")
    func jobBlobPartsAreBinary() throws {
        let lease = try #require(Lease("t:7-0123456789abcdef:w"))
        var part = BlobWrite(id: "b", name: nil, contentType: nil, from: .client)
        part.bytes = [255]
        let request = try request(.job(.blob(lease, .write(part))))
        let golden: [UInt8] = [12, 22] + Array(lease.description.utf8) + [1, 98, 0, 0, 0, 0, 0, 0, 1, 255]
        var writer = ByteWriter()
        writer.request(request)
        #expect(writer.bytes.contains(golden))
        var reader = ByteReader(writer.bytes)
        #expect(try reader.request().operation.input == request.operation.input)
    }

    @Test("Reply parts match their golden bytes")
    func partsMatchGoldenBytes() throws {
        let parts: [(ReplyPart, [UInt8])] = [
            (.opened, [1]), (.value(Payload("1"), position: "p"), [2, 1, 49, 1, 1, 112]),
            (.head(status: 200, headers: [RawHeader("h", "v")]), [3, 0xC8, 1, 1, 1, 104, 1, 118]),
            (.bytes([255]), [4, 1, 255]),
        ]
        for (part, tail) in parts {
            let bytes: [UInt8] = [2, 7, 6] + tail
            #expect(PeerResponse(id: 7, body: .part(part)).encoded() == bytes)
            #expect(try PeerResponse.decode(bytes).encoded() == bytes)
        }
    }
}
