import ApusBase
import ApusProtocol
import TestSupport
import Testing

@Suite("Blob downloads whose reads fail")
struct BlobDownloadTests {
    private static let id = String(repeating: "a", count: 32)
    private let failure = ActorError("overloaded", "the state store is damaged", group: "node")

    /// Requests a blob of four bytes, and waits until the gateway reads its first chunk.
    private func beginDownload(from running: RunningGateway) async throws -> RawConnection {
        let http = try await running.connect()
        try await http.send("GET /v2/actors/counter/hold/blobs/\(Self.id) HTTP/1.1\r\nhost: test\r\n\r\n")
        await running.service.waitForRequests(1)
        let description = Payload(#"{"id":"\#(Self.id)","kind":"counter","key":["hold"],"size":4}"#)
        running.service.completePending(.success(.output(description)))
        await running.service.waitForRequests(2)
        return http
    }

    @Test("The client receives the error of the first read")
    func firstReadErrorIsReported() async throws {
        try await RunningGateway.with { running in
            let http = try await beginDownload(from: running)
            running.service.completePending(.failure(failure))
            let response = try await http.takeResponse()
            #expect(response.status == 429)
            #expect(response.body.contains("the state store is damaged"))
        }
    }

    @Test("The error of a later read closes the connection before the declared length")
    func laterReadErrorClosesConnection() async throws {
        try await RunningGateway.with { running in
            let http = try await beginDownload(from: running)
            running.service.completePending(.success(.output(Payload("ab"))))
            let head = try await http.takeResponse(isHead: true)
            #expect(head.status == 200 && head.headers["content-length"] == "4")
            #expect(try await http.take(2) == Array("ab".utf8))
            await running.service.waitForRequests(3)
            running.service.completePending(.failure(failure))
            #expect(await http.takeAll().isEmpty)
        }
    }
}
