import ApusTLS
import Foundation
import NIOCore
import NIOHTTP1
import NIOHTTP2
import NIOPosix
import NIOSSL
import TestSupport
import Testing

@testable import ApusHTTP

private final class NoContentHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard case .end = unwrapInboundIn(data) else { return }
        context.write(wrapOutboundOut(.head(.init(version: .http1_1, status: .noContent))), promise: nil)
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
    }
}

/// Accepts a `CONNECT` request and passes later data through, so that one test server acts as both proxy and
/// origin.
private final class ProxyConnectHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private var request: String = ""

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !request.hasSuffix("\r\n\r\n") else { return context.fireChannelRead(data) }
        request += String(buffer: unwrapInboundIn(data))
        guard request.hasSuffix("\r\n\r\n") else { return }
        context.writeAndFlush(NIOAny(ByteBuffer(string: "HTTP/1.1 200 OK\r\n\r\n")), promise: nil)
    }
}

@Suite("Server certificates", .timeLimit(.minutes(2)))
struct CertificateTests {
    /// Starts a TLS server with the certificate `identity`, and returns whether two requests to it succeed.
    /// They go through a proxy to `proxiedHost` if it is set, and directly to `localhost` otherwise.
    private func isAccepted(
        _ identity: TestCertificate, over protocolName: String, environment: [String: String],
        proxiedHost: String? = nil
    ) async throws -> Bool {
        var tls = TLSConfiguration.makeServerConfiguration(
            certificateChain: try NIOSSLCertificate.fromPEMFile(identity.file).map { .certificate($0) },
            privateKey: .privateKey(try NIOSSLPrivateKey(file: identity.keyFile, format: .pem)))
        tls.applicationProtocols = [protocolName]
        let context = try NIOSSLContext(configuration: tls)
        let server = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.pipeline.eventLoop.makeCompletedFuture {
                    if proxiedHost != nil {
                        try channel.pipeline.syncOperations.addHandler(ProxyConnectHandler())
                    }
                    try channel.pipeline.syncOperations.addHandler(NIOSSLServerHandler(context: context))
                }.flatMap {
                    channel.configureCommonHTTPServerPipeline { stream in
                        stream.eventLoop.makeCompletedFuture {
                            try stream.pipeline.syncOperations.addHandler(NoContentHandler())
                        }
                    }
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        defer { server.close(promise: nil) }
        let port = try #require(server.localAddress?.port)
        let transport = HTTPTransport(
            environment: environment.merging(["HTTPS_PROXY": "127.0.0.1:\(port)"]) { $1 })
        let call = HTTPCall("GET", "https://\(proxiedHost ?? "localhost"):\(port)/")
        var statuses: [Int] = []
        for _ in 0..<2 {
            do { statuses.append(try await transport.perform(call).status) } catch HTTPCallError.unreachable(
                let reason)
            {
                #expect(reason == TLSProblem.wrongHostMessage)
                // Wait for the rejected connection to close, to check that the pool still works afterward.
                try await Task.sleep(for: .milliseconds(20))
            }
        }
        return statuses == [204, 204]
    }

    @Test("A certificate must name the host; its address is not sufficient", arguments: ["http/1.1", "h2"])
    func certificateMustNameHost(protocolName: String) async throws {
        let cases = [
            "DNS:localhost": true, "DNS:LocalHost,IP:127.0.0.1": true, "IP:127.0.0.1": false,
            "DNS:other.test,IP:127.0.0.1": false, "DNS:other.test": false,
        ]
        for (names, expected) in cases {
            let identity = try TestCertificate(names: names)
            defer { identity.deleteFiles() }
            let environment = ["SSL_CERT_FILE": identity.file]
            let result = try await isAccepted(identity, over: protocolName, environment: environment)
            #expect(result == expected, "\(names)")
        }
    }

    @Test("Through a proxy, a certificate must name the URL's host", arguments: ["http/1.1", "h2"])
    func proxiedCertificateMustNameHost(protocolName: String) async throws {
        // Use the IPv4-mapped form of the loopback address, because the usual forms bypass the proxy.
        let address = "[::ffff:7f00:1]"
        let cases = [
            (address, "IP:::ffff:7f00:1", true), (address, "IP:127.0.0.1", false),
            (address, "DNS:a.test", false),
            ("my_api.test", "DNS:my_api.test", true), ("my_api.test", "DNS:a.test", false),
        ]
        for (host, names, expected) in cases {
            let identity = try TestCertificate(names: names)
            defer { identity.deleteFiles() }
            let result = try await isAccepted(
                identity, over: protocolName, environment: ["SSL_CERT_FILE": identity.file], proxiedHost: host
            )
            #expect(result == expected, "\(host) with \(names)")
        }
    }

    @Test("A wildcard covers exactly one label")
    func wildcardCoversOneLabel() {
        let failure = HostnameCheck.Failure(names: ["*.a.test", "*"])
        let hosts = ["x.a.test", "x.a.test.", "a.test", "x.y.a.test", "single"]
        #expect(hosts.map(failure.covers) == [true, true, false, false, false])
    }

    @Test("SSL_CERT_DIR adds authorities, and its missing directories are ignored")
    func certDirectoryAddsAuthorities() async throws {
        let identity = try TestCertificate(names: "DNS:localhost")
        let directory = identity.file + ".d"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        defer {
            identity.deleteFiles()
            try? FileManager.default.removeItem(atPath: directory)
        }
        try FileManager.default.copyItem(atPath: identity.file, toPath: directory + "/0123abcd.0")
        #expect(
            try await isAccepted(identity, over: "h2", environment: ["SSL_CERT_DIR": "/nowhere:" + directory])
        )
    }
}
