#if SYSTEM_TIER
#if os(Linux)
import Foundation
import ApusStubServer
import TestSupport
import TestTiers
import Testing

@testable import ApusHTTP

@Suite("Requests to nginx", .systemTier, .timeLimit(.minutes(2)))
struct NginxTests {
    private struct Server: Sendable {
        let url: String, folder: String, pid: Int32, transport: HTTPTransport

        func send(
            _ method: String, _ path: String = "/", headers: [String: String] = [:], bytes: Int = 0,
            timeout: Duration? = nil
        ) async throws -> HTTPAnswer {
            try await transport.perform(
                HTTPCall(
                    method, url + path, headers: headers, body: Array(repeating: 0, count: bytes),
                    timeout: timeout))
        }
    }

    private static let page: String = String(repeating: "0123456789", count: 50_000)

    private func withNginx(_ version: String, _ body: (Server) async throws -> Void) async throws {
        let identity = try TestCertificate()
        let folder = identity.file + ".d"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer {
            identity.deleteFiles()
            try? FileManager.default.removeItem(atPath: folder)
        }
        let placeholder = try await StubHTTPServer { _, _ in }
        await placeholder.stop()
        let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map { "\($0)_temp_path \(folder);" }
        try Self.page.write(toFile: folder + "/page.html", atomically: false, encoding: .utf8)
        try """
        daemon off; master_process off; pid \(folder)/pid; error_log stderr crit; events {}
        http { \(paths.joined()) access_log \(folder)/log; gzip on; keepalive_requests 25;
          server { listen 127.0.0.1:\(placeholder.port) ssl \(version == "2.0" ? "http2" : "");
            ssl_certificate \(identity.file); ssl_certificate_key \(identity.keyFile); root \(folder);
            location = / { return 200 "$server_protocol $connection"; } } }
        """.write(toFile: folder + "/nginx.conf", atomically: false, encoding: .utf8)
        let process = try Process.run(
            URL(filePath: "/usr/sbin/nginx"), arguments: ["-e", "stderr", "-c", folder + "/nginx.conf"])
        defer { if process.isRunning { kill(process.processIdentifier, SIGKILL) } }
        // nginx writes this file after it has opened the port.
        while process.isRunning, !FileManager.default.fileExists(atPath: folder + "/pid") {
            try await Task.sleep(for: .milliseconds(5))
        }
        let server = Server(
            url: "https://127.0.0.1:\(placeholder.port)", folder: folder, pid: process.processIdentifier,
            transport: HTTPTransport(environment: ["SSL_CERT_FILE": identity.file]))
        try #require(try await server.send("GET").text.hasPrefix("HTTP/\(version)"))
        try await body(server)
    }

    @Test("A response that has arrived is delivered", arguments: ["1.1", "2.0"])
    func arrivedResponseIsDelivered(version: String) async throws {
        try await withNginx(version) { (server) async throws in
            let whole = try await server.send("GET", "/page.html")
            // A weak ETag shows that nginx compressed the response.
            #expect(whole.header("ETag")?.hasPrefix("W/") == true && whole.header("Content-Encoding") == nil)
            #expect(whole.text == Self.page)
            #expect(try await server.send("HEAD", "/page.html").header("Content-Length") == "500000")
            #expect(
                try await server.send("HEAD", "/page.html", headers: ["Accept-Encoding": "gzip"]).status
                    == 200)
            #expect(try await server.send("GET", "/page.html", headers: ["Range": "bytes=2-4"]).text == "234")
            let rejection = try await server.send("PUT", bytes: 16 << 20)
            #expect(rejection.status == 413 && rejection.text.contains("</html>"))
        }
    }

    @Test("Each POST is processed once although the server retires connections", arguments: ["1.1", "2.0"])
    func postSurvivesRetiredConnection(version: String) async throws {
        try await withNginx(version) { (server) async throws in
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<12 {
                    group.addTask {
                        for size in 0..<15 { _ = try await server.send("POST", bytes: size % 2) }
                    }
                }
            }
            _ = try await server.send("GET")
            let log = try String(contentsOfFile: server.folder + "/log", encoding: .utf8)
            #expect(log.components(separatedBy: "POST").count - 1 == 180)
        }
    }

    @Test("A connection is reused until a request on it times out", arguments: ["1.1", "2.0"])
    func connectionIsReusedUntilTimeout(version: String) async throws {
        try await withNginx(version) { (server) async throws in
            let connection = try await server.send("GET").text
            #expect(try await server.send("GET").text == connection)
            kill(server.pid, SIGSTOP)
            await #expect(throws: HTTPCallError.self) {
                try await server.send("GET", timeout: .milliseconds(500))
            }
            kill(server.pid, SIGCONT)
            #expect(try await server.send("GET").text != connection)
        }
    }
}
#endif
#endif
