import Apus
import ApusTLS
import ApusTracing
import AsyncHTTPClient
import Foundation
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL
import Synchronization

/// Sends requests through async-http-client. It limits concurrency for each server, resends requests when
/// that is safe, and follows redirects.
package final class HTTPTransport: Sendable {
    static let shared = HTTPTransport(environment: ProcessInfo.processInfo.environment)

    private struct ClientKey: Hashable {
        var proxy: HTTPClient.Configuration.Proxy?
        var hostnameCheck: HostnameCheck
        var pool: Int
        /// Whether every request asks to close its HTTP/1 connection, so that none is ever idle.
        var closesConnections: Bool
    }

    private let settings: ConnectionSettings
    private let clients = Mutex<[ClientKey: HTTPClient]>([:])
    private let gates = Mutex<[ServiceAddress.Server: ServerGate]>([:])

    package init(environment: [String: String]) { settings = ConnectionSettings(environment: environment) }

    deinit {
        clients.withLock { clients in
            for client in clients.values { client.shutdown().whenComplete { _ in _ = client } }
        }
    }

    /// Sends a call and reads the whole response.
    package func perform(_ call: HTTPCall) async throws -> HTTPAnswer { try await open(call).collect() }

    /// Sends a call and returns when the head of the final response has arrived.
    func open(_ call: HTTPCall) async throws -> HTTPStream {
        var progress = CallProgress(call)
        var claim: KeyClaim?
        defer { if !progress.isExecuted { claim?.release() } }
        do {
            claim = try KeyClaim(call)
            return try await followRedirects(of: call, progress: &progress)
        } catch {
            throw progress.error(from: error)
        }
    }

    private func followRedirects(
        of original: HTTPCall, progress: inout CallProgress
    ) async throws -> HTTPStream {
        var call = original
        var deadline: NIODeadline?
        for _ in 0...Self.redirectsMax {
            let address = try ServiceAddress(call.url)
            let response = try await send(call, to: address, deadline: &deadline, progress: &progress)
            guard call.followsRedirects, let next = call.redirected(by: response, from: address) else {
                return response
            }
            response.discardRemainder()
            call = next
        }
        throw Unretryable("\(original.redactedURL) redirects more than \(Self.redirectsMax) times")
    }

    /// Sends one request without following redirects. Sets `deadline` when the first request is admitted, so
    /// that queueing does not count toward the timeout.
    private func send(
        _ call: HTTPCall, to address: ServiceAddress, deadline: inout NIODeadline?,
        progress: inout CallProgress
    ) async throws -> HTTPStream {
        let policy: HTTPCall.IdleConnectionPolicy = call.idleConnectionPolicy
        var request = try call.request(to: address)
        // HTTP/2 omits this header. Its servers report the requests that they have not processed instead.
        if policy == .avoid { request.headers.replaceOrAdd(name: "Connection", value: "close") }
        let proxy = try settings.proxy(for: address.server)
        let timeout = [call.timeout, StepAttempt.current?.timeout].compactMap { $0 }.min()
        var resends: Int = 0
        let ownPool = address.server.isSecure ? HostnameCheck(exactly: address.server.host) : .unnecessary
        var check: HostnameCheck = ownPool == .unnecessary ? .unnecessary : .anyHost
        if check == .anyHost, clients.withLock({ $0.keys.contains { $0.hostnameCheck == ownPool } }) {
            check = ownPool
        }
        let sharesProxyPool = proxy != nil && ownPool == .unnecessary
        if address.server.isSecure, sharesProxyPool || address.server.host.contains("_") {
            check = .replacing(address.server.host)
        }
        var refusals = 0
        var busyPools = 0
        while true {
            try progress.checkKey(of: call)
            let permit = try await gate(for: address.server).acquire(timeout: timeout ?? HTTP.defaultTimeout)
            if deadline == nil { deadline = call.timeout.map { .now() + TimeAmount($0) } }
            let span = TraceSpan.startHTTPCall(call.method, to: address.server)
            let exchange = HTTPExchange(permit: permit, span: span)
            let key = ClientKey(
                proxy: proxy, hostnameCheck: check, pool: permit.pool + busyPools,
                closesConnections: policy == .avoid)
            exchange.start(
                request.addingTraceHeaders(span?.trace), on: client(key), deadline: deadline,
                idleTimeout: call.idleTimeout)
            do {
                let head: HTTPResponseHead = try await exchange.head()
                progress.noteResponse(status: Int(head.status.code))
                return HTTPStream(head, exchange, for: call, progress: progress)
            } catch let failure as HostnameCheck.Failure {
                guard check == .anyHost, failure.covers(address.server.host) else {
                    throw HTTPCallError.unreachable(TLSProblem.wrongHostMessage)
                }
                check = ownPool
            } catch  where exchange.failure?.isUnprocessed == true && refusals < Self.unprocessedResendsMax {
                // If the pool's only HTTP/2 connection has no free stream, retry with the next pool.
                if exchange.failure?.isPoolBusy == true { busyPools += 1 }
                try await Task.sleep(for: .milliseconds(refusals * refusals))
                guard deadline.map({ $0 > .now() }) ?? true else { throw error }
                refusals += 1
            } catch {
                if exchange.mayHaveArrived { progress.noteLostResponse() }
                // Resend if the server may have closed a reused idle connection just as the request was sent.
                let mayHaveBeenIdle: Bool = permit.mayReuseConnection && exchange.failure?.isClosed == true
                guard policy == .resend, mayHaveBeenIdle, resends < Self.resendsMax else { throw error }
                resends += 1
                progress.noteResend()
            }
        }
    }

    private func gate(for server: ServiceAddress.Server) -> ServerGate {
        gates.withLock { gates in
            if let gate = gates[server] { return gate }
            if gates.count >= Self.idleGatesMax { gates = gates.filter { $0.value.isInUse } }
            let gate = ServerGate(name: server.authority)
            gates[server] = gate
            return gate
        }
    }

    private func client(_ key: ClientKey) -> HTTPClient {
        clients.withLock { clients in
            if let client = clients[key] { return client }
            var configuration = settings.configuration(proxy: key.proxy)
            // Disable async-http-client's own spans, because they record URLs, which can contain secrets.
            configuration.tracing.tracer = nil
            configuration.http1_1ConnectionDebugInitializer = { key.hostnameCheck.verify($0) }
            configuration.http2ConnectionDebugInitializer = { channel in
                HTTP2Monitor.install(on: channel).flatMap { key.hostnameCheck.verify(channel) }
            }
            if case .replacing = key.hostnameCheck {
                configuration.tlsConfiguration?.certificateVerification = .noHostnameVerification
            }
            // Use a single event loop. With several, the body is written after a thread hop, and an error
            // response that arrives during the hop, such as an early 401, is reported as
            // `bodyLengthMismatch`.
            let client = HTTPClient(
                eventLoopGroup: MultiThreadedEventLoopGroup.singleton.next(),
                configuration: configuration)
            clients[key] = client
            return client
        }
    }

    private static let redirectsMax = 10
    private static let resendsMax = 2
    private static let unprocessedResendsMax: Int = 16
    private static let idleGatesMax = 256
}

extension HTTPCall {
    fileprivate func request(to address: ServiceAddress) throws -> HTTPClient.Request {
        guard !method.isEmpty, method.utf8.allSatisfy({ 0x21...0x7E ~= $0 }) else {
            throw Unretryable("\(method.debugDescription) is not a valid HTTP method")
        }
        // Disable compression for HEAD and range requests, whose lengths and offsets must refer to the
        // uncompressed content.
        let codings = method == "HEAD" || self[header: "Range"] != nil ? "identity" : "deflate, gzip"
        var fields: HTTPHeaders = ["User-Agent": "apus", "Accept-Encoding": codings]
        for (name, value) in headers.sorted(by: { $0.key < $1.key }) {
            fields.replaceOrAdd(name: name, value: value)
        }
        if let idempotencyKey { fields.replaceOrAdd(name: "Idempotency-Key", value: idempotencyKey) }
        do {
            return try HTTPClient.Request(
                url: address.url, method: HTTPMethod(rawValue: method), headers: fields,
                body: body.isEmpty ? nil : Self.uploadBody(ByteBuffer(bytes: body)))
        } catch { throw Unretryable("\"\(redactedURL)\" is not a valid URL") }
    }

    /// Returns a request body that reports write errors with a short delay.
    ///
    /// After an early response such as 413, async-http-client closes the connection and reports the failed
    /// write before the response has ended. The delay allows the response to complete.
    private static func uploadBody(_ buffer: ByteBuffer) -> HTTPClient.Body {
        .stream(contentLength: Int64(buffer.readableBytes)) { writer in
            writer.write(.byteBuffer(buffer)).flatMapErrorWithEventLoop { error, loop in
                loop.scheduleTask(in: .milliseconds(100)) { () throws -> Void in throw error }.futureResult
            }
        }
    }

    /// Returns the call that follows a redirect, or `nil` if the response is final.
    ///
    /// async-http-client can follow redirects too, but would forward headers such as `X-API-Key` to other
    /// servers, and would turn a `POST` into a `GET`, so that a step succeeds without its effect.
    fileprivate func redirected(by response: HTTPStream, from address: ServiceAddress) -> HTTPCall? {
        let isRead = method == "GET" || method == "HEAD"
        let followedStatuses = isRead ? [301, 302, 303, 307, 308] : [303, 307, 308]
        guard followedStatuses.contains(response.status),
            let location = response.header("Location"), let target = address.resolve(location),
            target.server.isSecure || !address.server.isSecure
        else { return nil }
        var next = self
        next.url = target.url
        if response.status == 303, !isRead {
            next.method = "GET"
            next.body = []
            next.headers = headers.filter { !$0.key.lowercased().hasPrefix("content-") }
        }
        if target.server != address.server {
            next.headers = next.headers.filter { Self.crossOriginHeaders.contains($0.key.lowercased()) }
        }
        return next
    }

    private static let crossOriginHeaders: Set = [
        "accept", "accept-encoding", "accept-language", "content-encoding", "content-type", "idempotency-key",
        "range", "user-agent",
    ]
}
