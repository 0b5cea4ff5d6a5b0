import ApusBase
import ApusCluster
import ApusClusterCore
import ApusMesh
import ApusRuntime
import ApusServer
import ArgumentParser
import Foundation
import TestTiers
import Testing

@testable import ApusGateway
@testable import ApusNode

extension NodeOptions {
    static func parse(_ flags: [String], _ environment: [String: String] = [:]) throws -> NodeOptions {
        try ServeCommand.parse(flags).options(environment: environment)
    }

    /// All values except the warnings, as text.
    fileprivate var values: String {
        var options = self
        options.warnings = []
        return String(describing: options)
    }

}

@Suite("Settings of a node") struct SettingTests {
    /// A valid value of each setting that differs from its default.
    private static let examples: [String: String] = [
        "--data": "d", "--listen": "127.0.0.1:1", "--allow-origin": "https://a.test", "--idle-seconds": "5m",
        "--pause": "a", "--mcp": "a", "--mcp-scope": "a",
        "--log": "debug", "--log-format": "json", "--dev": "true",
        "--no-inspector": "yes", "--listen-tls": "127.0.0.1:2", "--tls-certificate": "c", "--tls-key": "k",
        "--operator-token-file": "t", "--open": "1", "--allow-host": "a.test", "--rate-limit": "3",
        "--actor-rate-limit": "4", "--oidc-issuer": "https://a.test", "--jwks-url": "https://a.test/keys",
        "--jwt-secret-file": "s", "--jwt-public-key-file": "p", "--jwt-issuer": "i", "--jwt-audience": "a",
        "--jwt-audience-claim": "azp", "--jwt-algorithm": "RS256", "--jwt-may": "call,follow",
        "--jwt-kind": "a", "--jwt-key": "{sub}/*", "--mesh": "127.0.0.1:3", "--advertise": "n:3",
        "--dial-from": "127.0.0.2", "--advertise-clients": "https://n:2", "--zone": "b",
        "--join": "127.0.0.1:4", "--ca-file": "ca", "--token-file": "j", "--journal-mib": "5",
        "--rebuild-delay-seconds": "6", "--keep-format-version": "10", "--backup-to": "b",
        "--backup-retention": "2d", "--backup-base-every": "2h", "--disk-reserve-mib": "7", "--shards": "17",
        "--client-threads": "9", "--no-polling": "ON", "--max-running-steps": "9000",
        "--max-waiting-steps": "11", "--max-memory": "64M", "--job-lease-seconds": "12",
        "--max-queue-size": "2G", "--backup-predecessor": "c.1", "--partitions": "64",
        "--anonymous": "1",
    ]

    private let emptyCommand: ServeCommand
    private let settings: [Setting]

    init() throws {
        emptyCommand = try ServeCommand.parse([])
        settings = emptyCommand.arguments.map(\.setting)
    }

    private func flags(for settings: [Setting]) -> [String] {
        settings.map { $0.arity == .noValue ? $0.flag : "\($0.flag)=\(Self.examples[$0.flag] ?? "")" }
    }

    private func environment(for settings: [Setting]) -> [String: String] {
        settings.reduce(into: [:]) { $0[$1.variables[0].name] = Self.examples[$1.flag] }
    }

    @Test("Every setting has an example, its own variables, and rules that name other settings")
    func declarationsAreConsistent() {
        #expect(settings.map(\.flag).sorted() == Self.examples.keys.sorted())
        let variables = settings.flatMap(\.variables).map(\.name)
        #expect(Set(variables).count == variables.count)
        for rule in settings.flatMap(\.rules) {
            let named: [String] =
                switch rule {
                case .requires(let flags), .requiresAtFirstStart(let flags): flags
                case .usedWith(let flag), .usedByClientsOrWith(let flag), .excludes(let flag, _): [flag]
                }
            #expect(Set(named).isSubset(of: Self.examples.keys))
        }
    }

    #if SYSTEM_TIER
    @Test("A variable acts like its flag, or is rejected, or is named in a warning", .systemTier)
    func noVariableIsSilentlyIgnored() throws {
        var random = SplitMix64(seed: 1)
        var chosen: [Setting] = []
        var before = try emptyCommand.options(environment: [:])
        var warnedCount = 0
        for _ in 0..<3 {
            for setting in settings.shuffled(using: &random) {
                guard let name = setting.variables.first?.name else { continue }
                let after: NodeOptions
                do {
                    after = try emptyCommand.options(environment: environment(for: chosen + [setting]))
                } catch {
                    #expect(throws: ValidationError.self) {
                        try NodeOptions.parse(flags(for: [setting]), environment(for: chosen))
                    }
                    continue
                }
                let isWarned = after.warnings.contains { $0.contains("variable \(name) ") }
                let isForClients = name == "APUS_CA_FILE" && after.node.cluster == nil
                let values = after.values
                #expect((values == before.values) == (isWarned || isForClients), "\(name)")
                let withFlag = try? NodeOptions.parse(flags(for: [setting]), environment(for: chosen))
                #expect(withFlag?.values == (isWarned || isForClients ? nil : values), "\(name)")
                if isWarned { warnedCount += 1 }
                chosen.append(setting)
                before = after
            }
            chosen = []
            before = try emptyCommand.options(environment: [:])
        }
        #expect(warnedCount > 0)
    }
    #endif

    @Test("Any mix of flags and variables gives the same configuration", arguments: 0..<4)
    func sourcesAreEquivalent(seed: Int) throws {
        var random = SplitMix64(seed: UInt64(seed))
        let all = settings.filter { !["--dev", "--open", "--anonymous"].contains($0.flag) }
        let overridden = all.filter { _ in Bool.random(using: &random) }
        let variables = environment(for: all).merging(environment(for: overridden)) { _, _ in "wrong" }
        let options = try NodeOptions.parse(flags(for: overridden), variables)
        #expect(options.values == (try NodeOptions.parse(flags(for: all)).values))
        #expect(options.warnings == [])
        let cluster = try #require(options.node.cluster)
        #expect(cluster.join?.tokenFile == "j")
        #expect(cluster.advertisedMesh == MeshAddress(host: "n", port: 3))
        #expect(cluster.journalBytesMax == 5 << 20)
        #expect(cluster.overrides.rebuildDelay == .seconds(6))
        #expect(options.node.settings.runningStepsMax == 9000)
        #expect(options.node.gateway.access.callerRate == 3)
    }

    @Test("An error names the flag or variable that caused it")
    func errorNamesItsSource() {
        let cases: [(flags: [String], environment: [String: String], message: String)] = [
            (
                ["--data=new"], ["APUS_JOIN": "n:1", "APUS_TOKEN_FILE": "t"],
                "APUS_JOIN requires --mesh or APUS_MESH"
            ),
            (["--data=new"], ["APUS_JOIN": "n:1", "APUS_MESH": ""], "APUS_JOIN requires --mesh"),
            (["--mesh=127.0.0.1:1"], ["APUS_TOKEN_FILE": "t"], "APUS_TOKEN_FILE requires --join"),
            (["--zone=b"], [:], "--zone requires --mesh"),
            (
                ["--keep-format-version=9"], [:],
                #"--keep-format-version is "9"; expected a whole number from 10"#
            ),
            (["--dev"], ["APUS_MESH": "127.0.0.1:1"], "--dev cannot be combined with APUS_MESH"),
            (["--open"], ["APUS_OPERATOR_TOKEN": "t"], "--open cannot be combined with APUS_OPERATOR_TOKEN;"),
            ([], ["APUS_OPERATOR_TOKEN": ""], "APUS_OPERATOR_TOKEN is set but empty"),
            (["--operator-token-file=t"], ["APUS_ANONYMOUS": "1"], "APUS_ANONYMOUS cannot be combined with"),
            ([], ["APUS_JWT_KEY": ""], "APUS_JWT_KEY is set but empty"),
            ([], ["APUS_JWT_KEY": " "], "APUS_JWT_KEY is set but empty"),
            ([], ["APUS_JWT_KIND": ""], "APUS_JWT_KIND is set but empty"),
            (["--jwt-kind", ""], [:], #"--jwt-kind is ""; expected at least one kind"#),
            (["--jwt-kind=,"], [:], #"--jwt-kind is ","; expected at least one kind"#),
            ([], ["APUS_TLS_KEY": "k"], "APUS_TLS_KEY requires --listen-tls"),
            ([], ["APUS_JWT_MAY": "call"], "APUS_JWT_MAY requires --oidc-issuer"),
            ([], ["APUS_SHARDS": "257"], #"APUS_SHARDS is "257"; expected a whole number from 1 to 256"#),
            (["--rate-limit=0"], [:], #"--rate-limit is "0"; expected a whole number of at least 1"#),
            ([], ["APUS_OPEN": "maybe"], #"APUS_OPEN is "maybe"; expected true or false"#),
        ]
        for (flags, environment, message) in cases {
            let error = #expect(throws: ValidationError.self) { try NodeOptions.parse(flags, environment) }
            #expect(error?.message.prefix(message.count) == message[...])
        }
    }

    @Test("Every duration accepts a unit, as a flag and as a variable")
    func durationsAcceptUnits() throws {
        let durations: [Setting] = settings.filter { $0.valueName == "duration" }
        #expect(durations.count >= 5)
        #expect(settings.allSatisfy { $0.valueName == "duration" || !$0.flag.hasSuffix("-seconds") })
        for setting in durations {
            for text in ["30s", "5m"] {
                _ = try setting.parse(SettingInput(name: setting.flag, origin: .flag, text: text))
            }
        }
        let variables = ["APUS_JOB_LEASE_SECONDS": "5m", "APUS_REBUILD_DELAY_SECONDS": "1d"]
        let options = try NodeOptions.parse(["--mesh=127.0.0.1:1"], variables)
        #expect(options.node.settings.leasePeriod == .seconds(300))
        #expect(options.node.cluster?.overrides.rebuildDelay == .seconds(86_400))
        let error = #expect(throws: ValidationError.self) {
            try NodeOptions.parse(["--job-lease-seconds=2d"], [:])
        }
        #expect(error?.message.contains("expected 1 to 3600 seconds") == true)
    }

    @Test("A node accepts several operator tokens, from files in any common encoding or from variables")
    func operatorTokensCanOverlap() throws {
        let tokens = ["the-old-operator-token", "the-new-operator-token"]
        let paths = tokens.map { _ in NSTemporaryDirectory() + "apus-token-\(UUID())" }
        defer { for path in paths { try? FileManager.default.removeItem(atPath: path) } }
        try Data("\u{FEFF}\(tokens[0])\n".utf8).write(to: URL(filePath: paths[0]))
        try Data([0xFF, 0xFE] + "\(tokens[1])\r\n".utf8.flatMap { [$0, 0] }).write(
            to: URL(filePath: paths[1]))
        let variants: [NodeOptions] = try [
            .parse(paths.map { "--operator-token-file=\($0)" }),
            .parse([], ["APUS_OPERATOR_TOKEN_FILES": paths.joined(separator: " ")]),
            .parse([], ["APUS_OPERATOR_TOKEN": tokens[0], "APUS_SECOND_OPERATOR_TOKEN": tokens[1]]),
        ]
        for options in variants {
            var policy = AccessPolicy()
            try options.access.apply(to: &policy)
            #expect(policy.operatorDigests == tokens.map { AccessToken.digest(of: $0) })
        }
    }

    @Test("Lists, secrets, and empty or false variables have their documented meaning")
    func variableFormsAreAccepted() throws {
        let options = try NodeOptions.parse(
            ["--operator-token-file=t", "--mcp=a", "--mcp=b"],
            [
                "APUS_OPERATOR_TOKEN": "", "APUS_OPEN": "0", "APUS_JOIN": "", "APUS_MCP": "c",
                "APUS_PAUSE": "a  b", "APUS_JWT_SECRET": "s", "APUS_JWT_AUDIENCE": "my shop",
                "APUS_JWT_AUDIENCES": "x y", "APUS_CA_FILE": "ca", "APUS_BACKUP_KEY_FILE": "k",
            ])
        #expect(options.warnings == [])
        #expect(options.node.mcpKinds == ["a", "b"])
        #expect(options.node.settings.pausedKinds == ["a", "b"])
        #expect(!options.node.gateway.access.trustsRemoteClients)
        #expect(try options.jwt.issuers().map(\.audiences) == [["my shop", "x", "y"]])
    }
}
