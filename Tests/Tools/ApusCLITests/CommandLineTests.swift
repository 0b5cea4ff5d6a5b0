import ApusCLI
import ApusProtocol
import ApusTransport
import ArgumentParser
import TestTiers
import Testing

@Suite("The command line of apus")
struct CommandLineTests {
    @Test(
        "Nodes are named by URL or host and port",
        arguments: [
            ("http://127.0.0.1:7420", "127.0.0.1", 7420), ("http://node.example:80/", "node.example", 80),
            ("localhost:9", "localhost", 9), ("http://[::1]:7420", "::1", 7420),
            ("http://node.example", "node.example", 80),
            ("[::1]", "::1", 80),
        ])
    func nodesAreNamedByURLOrHostAndPort(_ text: String, _ host: String, _ port: Int) {
        #expect(NodeLocation(argument: text) == NodeLocation(host: host, port: port))
    }

    @Test(
        "Invalid node URLs are rejected",
        arguments: ["", "http://", "ftp://a:1", "a:0", "a:70000", ":80", "a:b", "http://a:1/path"])
    func invalidNodeURLsAreRejected(_ text: String) {
        #expect(NodeLocation(argument: text) == nil)
    }

    @Test("Ages have a unit", arguments: [("90s", 90.0), ("15m", 900), ("1H", 3_600), ("2d", 172_800)])
    func agesHaveAUnit(_ text: String, _ seconds: Double) { #expect(Age(argument: text)?.seconds == seconds) }

    #if SYSTEM_TIER
    @Test(
        "Documented arguments are parsed", .systemTier,
        arguments: [
            ["status"], ["status", "--json", "--node", "http://127.0.0.1:1"], ["actors", "list"],
            ["actors", "list", "--kind", "order", "--limit", "1000", "--after", "order/a%2Fb/c"],
            ["actors", "show", "order", "a", "b"], ["runs", "show", "order", "o-1", "--json"],
            ["runs", "watch", "order", "o-1", "--every", "2"], ["runs", "show", "order", "--", "-1"],
            ["actors", "list", "--status", "failed", "--status", "rollingback"],
            ["actors", "park", "order", "o-1", "--reason", "a flood", "--by", "mara"],
            ["actors", "park", "--kind", "order"], ["actors", "release", "--status", "parked", "--json"],
            ["runs", "recover", "order", "o-1"],
            ["runs", "recover", "--kind", "order", "--status", "Failed"],
            ["runs", "pause", "--kind", "order", "--reason", "prices"], ["runs", "resume", "order", "o-1"],
            ["runs", "recover", "--kind", "order", "--older", "1h"],
            ["runs", "recover", "--where", "customer=c-1", "--step", "charge", "--error", "timed out"],
            ["actors", "list", "--where", "total >= 10", "--sort", "attr.total", "--descending"],
            ["actors", "count", "--failing", "--group", "kind,step", "--created-after", "2026-07-01"],
            ["runs", "cancel", "order", "o-1", "--rollback"],
            ["runs", "await", "order", "o-1", "--input", "{}", "--timeout", "1m"],
            ["runs", "await", "--kind", "a"],
            ["sql", "agent", "a", "b", "SELECT 1", "--csv"], ["sql", "agent", "a"],
            ["sql", "--write", "agent", "a", "-"], ["actors", "export", "agent", "a", "b", "x.db"],
            ["actors", "import", "agent", "a", "x.db"],
            // Actors can also be specified as KIND/KEY, the form that `apus actors list` prints.
            ["actors", "show", "order/a%2Fb/c"], ["runs", "recover", "order/o-1"], ["sql", "agent/a/b"],
            ["sql", "agent/a/b", "SELECT 1"], ["actors", "export", "agent/a", "x.db"],
            ["cluster", "init"], ["cluster", "show", "--json"], ["cluster", "nodes"],
            ["cluster", "init", "--node", "a:1", "--seed", "b:1", "--seed", "c:1", "--partitions", "1024"],
            ["cluster", "init", "--replication-factor", "3", "--in-sync-min", "2", "--voters", "5"],
            ["cluster", "init", "--wait", "60", "--once"],
            ["cluster", "join", "http://a:1", "--token-file", "-"],
            ["cluster", "token"], ["cluster", "token", "--uses", "2", "--hours", "1", "--file", "t"],
            ["cluster", "token", "list"], ["cluster", "token", "revoke", "00ff"],
            ["actors", "delete", "--kind", "a", "--kind", "b", "--missing", "attr.a", "--where", "b=<c>"],
            ["cluster", "partitions", "--troubled", "--on", "3"],
            ["cluster", "promote", "--down", "2"], ["cluster", "promote", "7", "2"],
            ["cluster", "promote", "7", "2", "--accept-data-loss"], ["cluster", "move", "7", "2", "3"],
            ["actors", "call", "desk", "a", "[1]", "--action", "add"],
        ])
    func documentedArgumentsAreParsed(_ arguments: [String]) throws {
        _ = try OperatorCommand.parseStrictly(arguments)
    }

    @Test(
        "Invalid arguments exit with 64", .systemTier,
        arguments: [
            ["actors", "list", "--limit", "0"], ["actors", "list", "--after", "order"],
            ["actors", "list", "--kind", "a b"], ["actors", "list", "--status", "faild"],
            ["sql", "agent"], ["sql", "agent", "a", "SELECT 1", "--csv", "--json"],
            ["actors", "export", "agent", "x.db"], ["actors", "export", "agent/a"],
            ["actors", "show", "order/%f"],
            ["actors", "create", "desk", "a", "--input", "@missing.json"],
            ["actors", "park"], ["actors", "release", "order"], ["actors", "park", "no/kind", "x"],
            ["runs", "recover", "order", "o-1", "--status", "failed"],
            ["runs", "recover", "order", "o-1", "--older", "1h"], ["runs", "cancel", "--older", "1h"],
            ["actors", "delete", "--error-type", ""], ["actors", "delete", "--step", ""],
            ["actors", "delete", "--where", "a="], ["runs", "cancel", "--where", "a="],
            ["actors", "list", "--where", "a^="],
            ["actors", "list", "--where", "a<>b"], ["actors", "list", "--missing", "region"],
            ["actors", "delete", "--prefix", "a", "--prefix=b"],
            ["limits", "--node", "a:1", "--node", "b:1"],
            ["runs", "cancel", "--prefix", ""], ["actors", "list", "--where", "total"],
            ["actors", "list", "--where", "total!=1"], ["actors", "count", "--group", "colour"],
            ["runs", "recover", "--kind", "a", "--older", "1"],
            ["runs", "resume", "--kind", "a", "--older", "-1h"], ["runs", "recover", "--kind", "a b"],
            ["runs", "recover", "--status", ""], ["runs", "await"],
            ["runs", "await", "a", "b", "--input", "{"],
            ["runs", "await", "--kind", "a", "--input", "1"],
            ["actors", "show", "order"], ["runs", "show", "no/kind", "x"],
            ["runs", "watch", "order", "o", "--every", "0"],
            ["runs", "show", "order", "1", "2", "3", "4", "5", "6", "7", "8", "9"], ["nonsense"],
            ["status", "--node", "ftp://x"],
            ["cluster", "join", "http://a:1"], ["cluster", "join", "--token-file", "t"],
            ["cluster", "init", "--seed", "ftp://a"], ["cluster", "init", "--wait", "-1"],
            ["cluster", "token", "--uses", "0"], ["cluster", "token", "--hours", "721"],
            ["cluster", "token", "revoke", "x/y"], ["cluster", "promote"], ["cluster", "promote", "7"],
            ["cluster", "promote", "7", "2", "--down", "2"],
            ["cluster", "promote", "--down", "2", "--accept-data-loss"],
            ["cluster", "move", "7"], ["cluster", "move", "7", "2", "2"], ["cluster", "move", "-1", "2"],
        ])
    func invalidArgumentsExitWith64(_ arguments: [String]) {
        do {
            _ = try OperatorCommand.parseStrictly(arguments)
            Issue.record("\(arguments) was understood")
        } catch {
            // Each call builds the usage text, which is slow in a debug build.
            let code = OperatorCommand.exitCode(for: error)
            #expect(code == .validationFailure && code.rawValue == 64)
        }
    }
    #endif

    @Test("Help lists the exit codes")
    func helpListsTheExitCodes() {
        let help = OperatorCommand.helpMessage()
        let lines = [
            "0   success", "1   the work failed", "64  invalid", "69  the node is unreachable",
            "141 the reader",
        ]
        for text in lines {
            #expect(help.contains(text))
        }
    }

    @Test("Each failure has a message and an exit code")
    func failuresHaveMessageAndExitCode() {
        let away = OperatorFailure.unreachable(.localDefault, .unreachable("connection refused"))
        #expect(away.exitCode == 69)
        #expect(
            away.description == "cannot connect to http://127.0.0.1:7420 (connection refused); "
                + "start a node, or specify another one with --node URL or APUS_NODE")
        let no = OperatorFailure.refused(.kindNotFound("x", known: ["b", "a"]))
        #expect(no.exitCode == 1)
        #expect(no.description == "unknown actor kind \"x\"; expected one of: a, b")
    }

    @Test("A refused connection is reported as an unreachable node")
    func aNodeThatIsNotThereIsUnreachable() async {
        // Port 1 is privileged, so no test listens on it.
        let node = NodeConnection(NodeLocation(host: "127.0.0.1", port: 1))
        await #expect(throws: OperatorFailure.self) { _ = try await node.get("/status") }
        do throws(OperatorFailure) { _ = try await node.get("/status") } catch {
            #expect(error.exitCode == 69)
        }
    }
}
