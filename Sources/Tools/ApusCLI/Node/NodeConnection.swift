import ApusBackup
import ApusBase
import ApusProtocol
import ApusTransport
import Foundation
import NIOHTTP1
import Synchronization

/// The HTTP client through which commands access a node.
package struct NodeConnection: NodeClient {
    package let location: NodeLocation
    /// The time at which `sendWithRetries` stops retrying. The default is one minute after each call starts.
    var deadline: ContinuousClock.Instant?
    /// Whether `sendWithRetries` retries a request that was rejected because the cluster's format version is
    /// too old.
    var waitsForUpgrade: Bool = true
    private let httpClient: HTTPCaller
    private final class Reachability: Sendable { let hasConnected = Atomic(false) }
    /// Whether a connection to the node has ever been made.
    private let reachability = Reachability()
    private let retryNotices: RetryNotices = RetryNotices(isTerminal: isatty(STDERR_FILENO) == 1)
    let omittedKinds: OmittedKinds = OmittedKinds()
    let token: String?
    let caFile: String?

    /// Creates a client for the node at `location`.
    ///
    /// `token` is the access token, and `caFile` is a PEM file of trusted certificate authorities. Both
    /// default to the values of their environment variables.
    package init(_ location: NodeLocation, token: String? = nil, caFile: String? = nil) {
        self.location = location
        self.token = (token ?? Self.tokenFromEnvironment).flatMap { $0.isEmpty ? nil : $0 }
        self.caFile = caFile ?? Self.caFileFromEnvironment
        httpClient = HTTPCaller(location.address, token: self.token, caFile: self.caFile)
    }

    /// Creates a connection to another node with the same credentials.
    package init(_ location: NodeLocation, like other: NodeConnection) {
        self.init(location, token: other.token, caFile: other.caFile)
    }

    /// The value of `APUS_CA_FILE`.
    package static var caFileFromEnvironment: String? {
        ProcessInfo.processInfo.environment["APUS_CA_FILE"].flatMap { $0.isEmpty ? nil : $0 }
    }

    /// The value of `APUS_ACCESS_TOKEN`, or else the contents of `APUS_ACCESS_TOKEN_FILE`.
    package static var tokenFromEnvironment: String? {
        let environment = ProcessInfo.processInfo.environment
        if let token = environment["APUS_ACCESS_TOKEN"], !token.isEmpty { return SecretText.trimmed(token) }
        return environment["APUS_ACCESS_TOKEN_FILE"].flatMap { $0.isEmpty ? nil : token(inFile: $0) }
    }

    /// Returns the token in a file, or nil if the file is unreadable or is not text.
    package static func token(inFile path: String) -> String? {
        FileManager.default.contents(atPath: path).flatMap { SecretText.decode($0) }
    }

    /// Sends a GET request and returns the response body.
    package func get(_ path: String) async throws(OperatorFailure) -> [UInt8] { try await send(.GET, path) }

    package func send<Output>(_ request: AdminRequest<Output>) async throws(OperatorFailure) -> [UInt8] {
        try await send(request, within: Self.responseTimeout)
    }

    func send<Output>(
        _ request: AdminRequest<Output>, within time: Duration
    ) async throws(OperatorFailure) -> [UInt8] {
        try await send(HTTPMethod(rawValue: request.method), request.target, request.body, within: time)
    }

    package func fetch<Output: Decodable>(
        _ request: AdminRequest<Output>
    ) async throws(OperatorFailure) -> Output {
        try decode(from: await send(request))
    }

    /// Sends an idempotent administrative request with retries, and returns the decoded and raw response.
    func fetchWithRetries<Output: Decodable>(
        _ request: AdminRequest<Output>, within time: Duration = responseTimeout
    ) async throws(OperatorFailure) -> (output: Output, json: [UInt8]) {
        let method = HTTPMethod(rawValue: request.method)
        let json: [UInt8] = try await sendWithRetries(method, request.target, request.body, within: time)
        return (try decode(from: json), json)
    }

    package static let responseTimeout = Duration.seconds(30)

    /// Sends a request and retries it after transient failures. If the node has never been reached, it fails
    /// immediately instead. Pass an idempotency key as `key` unless the request is already idempotent.
    func sendWithRetries(
        _ method: HTTPMethod, _ path: String, _ body: [UInt8] = [], key: String? = nil,
        within time: Duration = responseTimeout
    ) async throws(OperatorFailure) -> [UInt8] {
        let start: ContinuousClock.Instant = .now
        let deadline = self.deadline ?? start + max(time, .seconds(60))
        var pause = Duration.zero
        while true {
            let left = max(deadline - .now, .seconds(1))
            do throws(OperatorFailure) {
                return try await send(method, path, body, key: key, within: min(left, time), isRetried: true)
            } catch {
                if case .refused(let cause) = error, cause.is(.upgradePending), !waitsForUpgrade {
                    throw error
                }
                guard reachability.hasConnected.load(ordering: .relaxed), error.isTransient, deadline > .now
                else {
                    throw error
                }
                if let notice = retryNotices.notice(of: error, after: .now - start) {
                    Console.printError(notice)
                }
                pause = min(pause * 2 + .milliseconds(50), .seconds(1))
                guard (try? await Task.sleep(for: pause)) != nil else { throw error }
            }
        }
    }

    package func send(
        _ method: HTTPMethod, _ path: String, _ body: [UInt8] = [], key: String? = nil,
        within time: Duration = responseTimeout
    ) async throws(OperatorFailure) -> [UInt8] {
        try await send(method, path, body, key: key, within: time, isRetried: false)
    }

    private func send(
        _ method: HTTPMethod, _ path: String, _ body: [UInt8], key: String?, within time: Duration,
        isRetried: Bool
    ) async throws(OperatorFailure) -> [UInt8] {
        let target: String = EscapedPath.escape(path) ?? path
        let reply = try await response(method, target, body, key: key, within: time, isRetried: isRetried)
        if reply.isSuccess { return reply.body }
        guard let rejection = try? JSONDecoder().decode(ErrorResponseBody.self, from: Data(reply.body))
        else { throw .foreign(location, "\(path) returned status \(reply.status)") }
        throw .refused(rejection.error)
    }

    private func response(
        _ method: HTTPMethod, _ path: String, _ body: [UInt8], key: String?, within time: Duration,
        isRetried: Bool
    ) async throws(OperatorFailure) -> HTTPReply {
        let reply: HTTPReply
        let headers = key.map { [("Idempotency-Key", $0)] } ?? []
        do throws(HTTPFailure) {
            reply = try await httpClient.send(
                method, path, headers: headers, body: body, timeout: time, reusesConnection: isRetried)
        } catch {
            if case .tls(let problem) = error { throw .tls(location, problem) }
            if error.mayHaveArrived { reachability.hasConnected.store(true, ordering: .relaxed) }
            throw .unreachable(location, error)
        }
        reachability.hasConnected.store(true, ordering: .relaxed)
        return reply
    }

    /// Decodes a JSON response.
    package func decode<Value: Decodable>(
        _ type: Value.Type = Value.self, from bytes: [UInt8]
    ) throws(OperatorFailure) -> Value {
        do {
            return try JSONDecoder().decode(Value.self, from: Data(bytes))
        } catch { throw .foreign(location, "cannot decode its JSON (\(error))") }
    }

    /// Performs an operation through its HTTP route, and returns the response body.
    ///
    /// `key` is the idempotency key. If `time` is set, the request is sent once with that timeout. Otherwise
    /// it is retried after transient failures.
    package func perform(
        _ operation: ActorRequest.Operation, on address: ActorAddress, key: String? = nil,
        onceWithin time: Duration? = nil
    ) async throws(OperatorFailure) -> [UInt8] {
        let (definition, input) = (operation.definition, operation.input)
        let (target, body) =
            definition.route?.request(with: input) ?? ("/actions/" + definition.action, input.bytes)
        let (method, path) = (
            HTTPMethod(rawValue: definition.route?.method ?? "POST"), address.requestPath + target
        )
        guard let time else { return try await sendWithRetries(method, path, body, key: key) }
        return try await send(method, path, body, key: key, within: time)
    }

    /// Performs a read operation, and returns both the decoded output and the raw JSON response.
    package func read<Read: ReadOperation>(
        _ read: Read, of address: ActorAddress
    ) async throws(OperatorFailure) -> (output: Read.Output, json: [UInt8]) {
        let json = try await perform(.read(read), on: address)
        return (try decode(from: json), json)
    }

    package func fetchActor(_ address: ActorAddress) async throws(OperatorFailure) -> [UInt8] {
        try await perform(.describe, on: address, onceWithin: Self.responseTimeout)
    }

    /// The number of times that `fetchHistory` starts again after its cursor has expired.
    private static let restartsMax: Int = 8

    /// Reads a history or a saved run page by page. `time` applies to each page, as in `perform`.
    package func fetchHistory(
        _ address: ActorAddress, _ subject: ReadHistoryPage.Subject = .current,
        onceWithin time: Duration? = responseTimeout
    ) async throws(OperatorFailure) -> [UInt8] {
        var pages = HistoryPages()
        var cursor: String?
        var restartCount: Int = 0
        while true {
            do throws(OperatorFailure) {
                let read = ReadHistoryPage(subject, after: cursor)
                cursor = pages.append(
                    Payload(try await perform(.read(read), on: address, onceWithin: time)))
                if cursor == nil { return pages.document.bytes }
            } catch .refused(let cause) where cause.is(.streamExpired) && restartCount < Self.restartsMax {
                restartCount += 1
                // Concurrent readers displace each other's cursors, so they must restart at different times.
                try? await Task.sleep(for: .milliseconds(Int.random(in: 0...500 * restartCount)))
                pages = HistoryPages()
                cursor = nil
            } catch {
                throw error
            }
        }
    }
}
