import NIOCore
import NIOHPACK
import NIOHTTP2
import NIOPosix
import NIOSSL
import TestSupport
import Testing

@testable import ApusHTTP

@Suite("HTTP/2", .timeLimit(.minutes(2)))
struct HTTP2Tests {
    @Test("More requests than one connection allows run concurrently")
    func concurrencyExceedsStreamLimit() async throws {
        let identity = try TestCertificate()
        defer { identity.deleteFiles() }
        var tls = TLSConfiguration.makeServerConfiguration(
            certificateChain: try NIOSSLCertificate.fromPEMFile(identity.file).map { .certificate($0) },
            privateKey: .privateKey(try NIOSSLPrivateKey(file: identity.keyFile, format: .pem)))
        tls.applicationProtocols = ["h2"]
        let context = try NIOSSLContext(configuration: tls)
        let (streams, opened) = AsyncStream.makeStream(of: (any Channel).self)
        // NIO's server allows 100 streams on each connection.
        let server = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    try pipeline.addHandler(NIOSSLServerHandler(context: context))
                    _ = try pipeline.configureHTTP2Pipeline(
                        mode: .server, connectionConfiguration: .init(), streamConfiguration: .init()
                    ) { stream in
                        opened.yield(stream)
                        return stream.eventLoop.makeSucceededVoidFuture()
                    }
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let call = HTTPCall("GET", "https://127.0.0.1:\(try #require(server.localAddress?.port))/")
        let transport = HTTPTransport(environment: ["SSL_CERT_FILE": identity.file])
        let count = Admission.poolSize + 5
        try await withThrowingTaskGroup(of: Int.self) { group in
            var waiting: [any Channel] = []
            var arrivals = streams.makeAsyncIterator()
            // No response is sent until every request has arrived.
            for _ in 0..<count {
                group.addTask { try await transport.perform(call).status }
                waiting.append(try #require(await arrivals.next()))
            }
            for stream in waiting {
                let head = HTTP2Frame.FramePayload.Headers(headers: [":status": "204"], endStream: true)
                try await stream.writeAndFlush(HTTP2Frame.FramePayload.headers(head))
            }
            let succeeded = try await group.reduce(0) { $0 + ($1 == 204 ? 1 : 0) }
            #expect(succeeded == count)
        }
        try await server.close()
    }
}
