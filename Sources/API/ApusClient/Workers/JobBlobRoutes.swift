import ApusBase
import ApusProtocol
import ApusTransport
import NIOHTTP1
import Synchronization

/// Transfers the content of a job's blobs over the HTTP routes, which need no base64.
///
/// A part that fails for any reason is repeated with `apus:job-blob`. That action waits through outages,
/// reports the node's errors, and works with older nodes and with proxies that pass only WebSockets.
final class JobBlobRoutes: Sendable {
    private static let downloadBytes: Int = 1 << 20
    /// How long the routes are avoided after a failure.
    private static let pause: Duration = .seconds(30)

    private let lease: JobLease
    private let connection: ApusConnection
    private let pausedUntil: Mutex<Duration> = Mutex(.zero)

    init(_ lease: JobLease, _ connection: ApusConnection) {
        self.lease = lease
        self.connection = connection
    }

    /// Performs a request of a binary `BlobStore`.
    func perform(_ request: BlobRequest) async throws -> Payload {
        switch request {
        case .read(let id, let offset, _): Payload(try await read(id, at: offset))
        case .write(let part): try await write(part)
        case .get, .abort, .list, .delete: try await call(request)
        }
    }

    private func read(_ id: String, at offset: Int) async throws -> [UInt8] {
        let range = "bytes=\(offset)-\(offset + Self.downloadBytes - 1)"
        let content: [UInt8]? = await send(
            .GET, "/blobs/\(ActorKey.percentEncoded(id))", headers: [("Range", range)]
        ) { $0.status == 206 && !$0.body.isEmpty ? $0.body : nil }
        if let content { return content }
        let text = try await call(.read(id: id, offset: offset, isBinary: false))
        return text.string.flatMap(Base64.decode) ?? []
    }

    private func write(_ part: BlobWrite) async throws -> Payload {
        let parameters: [String: String?] = [
            "id": part.id, "offset": "\(part.offset)", "size": part.size.map { "\($0)" }, "name": part.name,
            "contentType": part.contentType,
        ]
        let receipt: Payload? = await send(
            .POST, "/blobs", parameters.compactMapValues { $0 },
            headers: [("Content-Type", Blob.defaultContentType)], body: part.bytes
        ) { reply in
            let json = Payload(reply.body)
            let isStored = part.isLast ? Blob(json) != nil : json["offset"]?.integer == UInt64(part.end)
            return reply.isSuccess && isStored ? json : nil
        }
        if let receipt { return receipt }

        var piece = part
        piece.bytes = []
        while true {
            let unsent = part.bytes.dropFirst(piece.end - part.offset)
            piece.advance(to: Array(unsent.prefix(BlobWrite.clientPartBytes)))
            let reply = try await call(.write(piece))
            if piece.end == part.end { return reply }
        }
    }

    private func call(_ request: BlobRequest) async throws -> Payload {
        try await lease.send(.blob(lease.id, request))
    }

    /// Sends one HTTP request. Returns nil unless `parse` accepts the response.
    private func send<Value>(
        _ method: HTTPMethod, _ route: String, _ parameters: [String: String] = [:],
        headers: [(String, String)], body: [UInt8] = [], parse: (HTTPReply) -> Value?
    ) async -> Value? {
        let now = connection.now
        let node = connection.state.withLock { $0.core.connectedAddress(for: lease.actor, now: now) }
        guard let node, pausedUntil.withLock({ $0 <= now }) else { return nil }
        let provided = try? await connection.configuration.accessTokenProvider?()
        let reply = try? await connection.dialer.send(
            method, target(route, parameters), to: node,
            token: provided ?? connection.configuration.accessToken, headers: headers, json: body,
            responseBytesMax: Self.downloadBytes, timeout: .seconds(10))
        let value = reply.flatMap(parse)
        if value == nil { pausedUntil.withLock { $0 = connection.now + Self.pause } }
        return value
    }

    private func target(_ route: String, _ parameters: [String: String]) -> String {
        var target =
            "\(lease.actor.requestPath)\(route)?lease=\(ActorKey.percentEncoded(lease.id.description))"
        for (name, value) in parameters {
            target += "&\(name)=\(ActorKey.percentEncoded(value))"
        }
        return EscapedPath.escape(target) ?? target
    }
}
