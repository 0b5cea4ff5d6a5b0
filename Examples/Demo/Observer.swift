import ApusBase
import ApusProtocol
import ApusTransport
import Foundation
import NIOHTTP1

/// Reads from the node or the mock services, and retries while the server is slow or overloaded.
struct Observer: Sendable {
    let caller: HTTPCaller

    init(_ server: Child) { caller = HTTPCaller(host: "127.0.0.1", port: server.port) }

    /// Fetches and decodes a JSON document. Returns `nil` only if the server reports that it does not exist.
    func document<Value: Decodable>(_ path: String) async throws -> Value? {
        guard let body = try await send(.GET, path, "") else { return nil }
        return try JSONDecoder().decode(Value.self, from: Data(body))
    }

    func command(_ method: String, _ path: String, _ body: String = "") async throws {
        _ = try await send(HTTPMethod(rawValue: method), path, body)
    }

    func perform<Output: Decodable>(_ request: AdminRequest<Output>) async throws -> Output {
        try JSONDecoder().decode(Output.self, from: Data(try await responseBody(of: request)))
    }

    /// Waits until the node's partition map satisfies `condition`, and returns it.
    func partitionMap(where condition: (RoutingMap) -> Bool = { _ in true }) async throws -> RoutingMap {
        var watchdog = Watchdog()
        while true {
            let map = try RoutingMap.decode(Payload(try await responseBody(of: ClusterAPI.map.request())))
            if condition(map) { return map }
            try await watchdog.pause(waitingFor: "new owners in the partition map")
        }
    }

    private func responseBody<Output>(of request: AdminRequest<Output>) async throws -> [UInt8] {
        let input = String(decoding: request.body, as: UTF8.self)
        guard let body = try await send(HTTPMethod(rawValue: request.method), request.target, input) else {
            throw StageFailure(description: "\(request.target) returned status 404")
        }
        return body
    }

    private func send(_ method: HTTPMethod, _ path: String, _ body: String) async throws -> [UInt8]? {
        var watchdog = Watchdog()
        while true {
            var problem: String
            do {
                let reply: HTTPReply = try await caller.send(
                    method, path, body: Array(body.utf8), timeout: .seconds(Watchdog.stallSeconds))
                if reply.isSuccess { return reply.body }
                if reply.status == 404 { return nil }
                problem = "status \(reply.status), \(String(decoding: reply.body, as: UTF8.self))"
                guard reply.isTransient else {
                    throw StageFailure(description: "\(path) returned \(problem)")
                }
            } catch let failure as HTTPFailure { problem = failure.description }
            try await watchdog.pause(waitingFor: "a response to \(path) (\(problem))")
        }
    }
}

extension HTTPReply {
    /// Whether the status asks the client to retry.
    var isTransient: Bool { status == 429 || status >= 500 }
}
