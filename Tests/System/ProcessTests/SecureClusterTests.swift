import ApusBase
import ApusClient
import ApusProtocol
import Foundation
import TestSupport
import Testing

extension ProcessTests {
    /// These tests use the real programs, because a program finds its TLS implementation at run time.
    @Suite("Nodes without a plain-text port", .timeLimit(.minutes(3)))
    final class SecureClusterTests {
        private static let token = String(repeating: "0123456789abcdef", count: 2)

        private let scratchDirectory = NSTemporaryDirectory() + "apus-secure-\(UUID().uuidString.prefix(8))"
        private var nodes: [ChildProcess] = []

        init() throws {
            try FileManager.default.createDirectory(
                atPath: scratchDirectory, withIntermediateDirectories: true)
        }

        deinit {
            for node in nodes { node.send(SIGKILL) }
            try? FileManager.default.removeItem(atPath: scratchDirectory)
        }

        /// Starts a node, and returns its port.
        private func start(_ identity: TestCertificate, _ arguments: [String] = []) async throws -> Int {
            let node = try ChildProcess(
                try Programs.path("example-node"),
                [
                    "--data", "\(scratchDirectory)/node\(nodes.count)", "--listen", "none", "--listen-tls",
                    "127.0.0.1:0",
                    "--tls-certificate", identity.file, "--tls-key", identity.keyFile,
                ] + arguments, environment: ["APUS_OPERATOR_TOKEN": Self.token])
            nodes.append(node)
            return try node.port(in: try await node.line(containing: "listening on ", within: .seconds(60)))
        }

        @discardableResult
        private func runCommand(_ arguments: [String], exitCode: Int32 = 0) async throws -> String {
            let process = try ChildProcess(
                try Programs.path("apus"), arguments, environment: ["APUS_ACCESS_TOKEN": Self.token])
            let end = try await process.waitForExit(within: .seconds(90))
            try #require(end == .exited(exitCode), "\(arguments): \(process.output.text)")
            return process.output.text
        }

        private func connect(_ url: String, caFile: String?) throws -> ApusConnection {
            var configuration = ClientConfiguration()
            configuration.accessToken = Self.token
            configuration.caFile = caFile
            return try ApusConnection(nodes: [url], configuration: configuration)
        }

        private func increment(_ client: ApusConnection) async throws -> String {
            try await client.call(#require(ActorAddress(path: "counter/c")), "increment", Payload("1")).text
        }

        @Test("A cluster forms, serves, is backed up and fails over with TLS only")
        func clusterWorksWithTLSOnly() async throws {
            let identity = try TestCertificate()
            defer { identity.deleteFiles() }
            func member(_ arguments: [String] = []) async throws -> String {
                let cluster = ["--mesh", "127.0.0.1:\(try FreePorts.take())", "--ca-file", identity.file]
                return "https://127.0.0.1:\(try await start(identity, cluster + arguments))"
            }
            let first = try await member()
            let tokenFile = scratchDirectory + "/join-token"
            let second = try await member()
            let third = try await member(["--join", first, "--token-file", tokenFile])
            let trust = ["--ca-file", identity.file, "--node"]
            try await runCommand(
                ["cluster", "init", "--partitions", "4", "--seed", second, "--seed", third] + trust + [first])
            try await runCommand(["cluster", "token", "--uses", "2", "--file", tokenFile] + trust + [first])
            try await runCommand(["cluster", "join", first, "--token-file", tokenFile] + trust + [second])
            let isWhole = try await eventually {
                let text = try await runCommand(["cluster", "show", "--json"] + trust + [first])
                let json = try JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: Any] ?? [:]
                return (json["voters"] as? [Int])?.count == 3 && json["partitionsAtRisk"] as? Int == 0
                    && json["partitionsWithoutOwner"] as? Int == 0
            }
            try #require(isWhole)

            let client = try connect(third, caFile: identity.file)
            #expect(try await increment(client) == "1")
            try await runCommand(
                ["backup", "create", "--to", scratchDirectory + "/backups"] + trust + [second])
            #expect(try await increment(client) == "2")
            // Kill the client's only seed node. The client must find the other nodes through the partition
            // map.
            try await nodes[2].terminateAtOnce()
            #expect(try await increment(client) == "3")
            await client.close()
        }

        @Test("Both clients verify the authority and the host name, and report the cause")
        func clientsVerifyCertificates() async throws {
            let identity = try TestCertificate()
            let other = try TestCertificate(names: "DNS:localhost")
            defer { for identity in [identity, other] { identity.deleteFiles() } }
            let port = try await start(identity)
            let named = try await start(other)
            for (url, caFile, cause) in [
                ("https://127.0.0.1:\(port)", other.file, "authority is not trusted"),
                // The certificate is valid for 127.0.0.1, but not for the name `localhost`.
                ("https://localhost:\(port)", identity.file, "not valid for this host"),
                ("https://127.0.0.1:\(named)", other.file, "not valid for this host"),
            ] {
                #expect(
                    try await runCommand(["status", "--node", url, "--ca-file", caFile], exitCode: 69)
                        .contains(
                            cause))
                let client = try connect(url, caFile: caFile)
                let error = await #expect(throws: ClientError.self) { try await self.increment(client) }
                #expect(error?.description.contains(cause) == true, "\(url): \(String(describing: error))")
                await client.close()
            }
            let url = "https://localhost:\(named)"
            let client = try connect(url, caFile: other.file)
            #expect(try await increment(client) == "1")
            await client.close()
            #expect(throws: ClientConfigurationError.self) { try self.connect(url, caFile: other.keyFile) }
            let unreadable = try await runCommand(
                ["status", "--node", url, "--ca-file", other.keyFile], exitCode: 69)
            #expect(unreadable.contains(other.keyFile))
            let plain = try await runCommand(["status", "--node", "127.0.0.1:\(port)"], exitCode: 69)
            #expect(plain.contains("https://127.0.0.1:\(port)"))
        }
    }
}
