import ApusBase
import ApusProtocol
import ApusRuntime
import Foundation
import NIOHTTP1
import TestSupport
import Testing

/// Executes `docs/operating/tenants.md` with the real `apus`.
@Suite("The guide to reports, exports and erasure", .timeLimit(.minutes(10)))
struct TenantGuideTests {
    private static let root: String = URL(filePath: #filePath).appending(path: "../../../../..").standardized
        .path
    private static let exported: Set<String> = [
        "input", "state", "attribute", "row", "blob", "message", "undelivered", "event", "stream", "schedule",
        "firing", "connection", "connectionEvent", "history", "loop", "owed", "rollbackError",
        "failure",
    ]
    /// The markers that a backup has in addition.
    private static let withheld: Set<String> = ["deletedRow", "response"]

    private let deployment: Deployment
    private let world: World
    private let folder: String

    init() throws {
        deployment = try Deployment(nodes: 3, idleTimeout: .seconds(600))
        deployment.registry = Practice()
        world = World(deployment, isReference: false)
        folder = deployment.newPath()
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    }

    @Test("The report is exact, the export has every value, and the erasure leaves none")
    func guideWorksOnThreeNodes() async throws {
        do {
            try await deployment.bootstrap()
            try await deployment.settle()
            try await plantMarkers()
            let blocks = try Self.shellBlocks()
            try #require(blocks.count == 3)

            try await shell(blocks[0])
            #expect(try await shell("tr -d '\\r' < revenue.csv") == "tenant,cents\norg-1,200\norg-10,14")
            let visits = try await shell("tr -d '\\r' < visits.csv")
            #expect(visits == "tenant,status,visits\norg-1,failed,1\norg-10,failed,1")
            #expect(try markers(of: "org-1", in: "backups") == Self.exported.union(Self.withheld))
            try await checkReports()

            try await shell(blocks[1])
            try await shell("apus actors export --from backups --key 'org-1/%' from-backup")
            for export in ["org-1-export", "from-backup"] {
                #expect(try markers(of: "org-1", in: export) == Self.exported)
                #expect(try markers(of: "org-10", in: export) == [])
            }
            try await shell("diff -r org-1-export/actors from-backup/actors")
            try await checkExportOptions()

            try await deployment.whileTrimmingOutboxes { try await shell(blocks[2]) }
            try await shell(
                "apus actors export --key '*' later; apus actors export --from backups --key '*' restored")
            for place in ["backups", "later", "restored"] {
                #expect(try markers(of: "org-1", in: place) == [], "\(place)")
                #expect(try markers(of: "org-10", in: place).isSuperset(of: Self.exported), "\(place)")
            }
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    private func checkReports() async throws {
        let query = "'SELECT count(*) AS n FROM invoice'"
        for source in ["", "--from backups"] {
            let csv = try await shell(
                "apus sql \(source) --key 'org-1/%' --csv \(query) 2> log | tr -d '\\r'")
            #expect(csv == "actor_kind,actor_key,n\nclinic,org-1,2")
            let matches = try await shell(
                "apus sql \(source) --where note^=MARK:org-10 --status waiting --json \(query) 2> log")
            #expect(matches == #"{"actor_kind":"clinic","actor_key":"org-10","n":2}"#)

            // The absolute value of the smallest integer overflows, but only for the first tenant.
            let failing = "'SELECT abs(-9223372036854775807 - cents / 100) > 0 AS n FROM invoice LIMIT 1'"
            let output = try await shell("apus sql \(source) --kind clinic --csv \(failing)", status: 1)
            #expect(output.contains("clinic,org-10,1") && output.contains("cannot read clinic/org-1"))
            let total = "--json --merge 'SELECT count(*) AS total FROM rows'"
            #expect(
                try await shell("apus sql \(source) --kind clinic \(total) \(failing) 2> log", status: 1)
                    == "")

            let states =
                #""SELECT 1 FROM apus_actor WHERE json_extract(state, '$.note') LIKE 'MARK:org-10%'""#
            #expect(
                try await shell("apus sql \(source) --key '*' \(total) \(states) 2> log") == #"{"total":1}"#)

            let typed = """
                "SELECT cents, CAST(10 AS TEXT) AS price, CAST(1 AS REAL) AS ratio, '007' AS code, \
                'Wheat' COLLATE NOCASE AS crop FROM invoice; -- all" --merge "SELECT count(*) AS n FROM rows \
                WHERE cents > '-1' AND price = 10 AND ratio / 2 = 0.5 AND code <> 7 AND crop = 'wheat'"
                """
            #expect(
                try await shell("apus sql \(source) --key 'org-1/%' --json \(typed) 2> log") == #"{"n":2}"#)
        }
        let token = "APUS_ACCESS_TOKEN=" + (try await world.createToken(#"{"may":["read"]}"#).secret)
        #expect(try await shell("\(token) apus runs owed").contains("omits the kinds visit"))
        #expect(
            try await shell("\(token) apus sql --key '*' \(query)", status: 1).contains(
                "omits the kinds visit"))
    }

    private func checkExportOptions() async throws {
        let secret = try await world.createToken(#"{"may":["operate"],"keys":["org-10/%"]}"#).secret
        for (tenant, isWarned) in [("org-1", true), ("org-10", false)] {
            let export = "apus actors export --key '\(tenant)/%' --states-only only-\(tenant)"
            #expect(
                try await shell("APUS_ACCESS_TOKEN=\(secret) \(export)").contains("restricted") == isWarned)
            let count = try await shell("APUS_ACCESS_TOKEN=\(secret) apus actors count --key '\(tenant)/%'")
            #expect(count.contains("restricted") == isWarned)
        }
        let listing = try await shell(
            "apus actors export --key 'org-1/%' --states-only states > log; ls states")
        #expect(listing == "actors.jsonl")
        let lines = try await shell("cat states/actors.jsonl").split(separator: "\n")
        #expect(lines.map { Payload(String($0))["kind"]?.string } == ["clinic", "visit"])
        #expect(
            try await shell("apus actors export --kind clinic states", status: 1).contains("is not empty"))
        #expect(try await shell("apus actors delete --key 'org-1/%'").contains("undelivered messages"))
    }

    private func plantMarkers() async throws {
        let wire = WireExchange(port: deployment.ports[0])
        for (tenant, cents) in [("org-1", 100), ("org-10", 7)] {
            let key = try ActorKey([tenant])
            let requests = [
                ("PUT clinic/\(tenant)", "\"\(marker("input", of: key))\""), ("PUT visit/\(tenant),v-7", ""),
                ("POST clinic/\(tenant)/actions/plant", "\(cents)"),
                ("POST clinic/\(tenant)/actions/forget", ""),
                ("POST clinic/\(tenant)/blobs", String(repeating: marker("blob", of: key), count: 20_000)),
            ]
            for (line, body) in requests {
                let response = try await wire.send(line, body, headers: ["Idempotency-Key: \(UUID())"])
                try #require(200..<300 ~= response.status, "\(line): \(response.text)")
            }
        }
        try await deployment.settle()
        try await deployment.advance(by: .seconds(2))
        for tenant in ["org-1", "org-10"] { try await startUnfinishedRequests(of: tenant) }
    }

    /// Opens a connection, and starts an asynchronous action that does not end.
    private func startUnfinishedRequests(of tenant: String) async throws {
        let address = try #require(ActorAddress(path: "clinic/\(tenant)"))
        for host in deployment.hosts
        where await host.servedPartitions().contains(host.ring.partition(of: address)) {
            var connect = ActorRequest(
                target: address,
                operation: .connection(ConnectionRequest(.connect, Payload(#"{"number":1}"#))))
            connect.context = RequestContext(connection: ConnectionID(rawValue: 1))
            connect.stream = ReplyChannel(StreamStart(credit: 1 << 30, position: nil)) { _ in }
            host.submit(connect) { _ in }
        }
        try await waitUntil("the connection", every: .milliseconds(200)) {
            let path = "/v2/actors/\(address)/export/contents"
            let next = try #require(try await world.get(path).body["next"]?.string)
            return try await world.get("\(path)?after=\(ActorKey.percentEncoded(next))").description
                .contains("connectionEvent")
        }
    }

    private static func shellBlocks() throws -> [String] {
        let page = try String(contentsOfFile: root + "/docs/operating/tenants.md", encoding: .utf8)
        return page.components(separatedBy: "```sh\n").dropFirst().map {
            $0.components(separatedBy: "```")[0]
        }
    }

    /// Runs commands in the test's folder, and returns their output.
    @discardableResult
    private func shell(_ commands: String, status: Int32 = 0) async throws -> String {
        let setUp = """
            set -eo pipefail
            PATH=$(dirname "$1"):$PATH
            cd "$2"

            """
        let process = try ChildProcess(
            "/bin/bash", ["-c", setUp + commands, Self.root, try Programs.path("apus"), folder],
            environment: [
                "APUS_NODE": "http://127.0.0.1:\(deployment.ports[1])",
                "APUS_ACCESS_TOKEN": Deployment.operatorToken,
            ])
        let exit = try await process.waitForExit(within: .seconds(300))
        try #require(exit == .exited(status), "\(commands)\n\(process.output.text)")
        return process.output.text
    }

    /// Returns the names of a tenant's markers in any file below a folder.
    private func markers(of tenant: String, in place: String) throws -> Set<String> {
        let key = try ActorKey([tenant])
        var found: Set<String> = []
        for path in try FileManager.default.subpathsOfDirectory(atPath: "\(folder)/\(place)") {
            guard let bytes = FileManager.default.contents(atPath: "\(folder)/\(place)/\(path)") else {
                continue
            }
            for name in Self.exported.union(Self.withheld) {
                let text =
                    name == "attribute" ? marker("state", of: key) + "attribute:" : marker(name, of: key)
                if bytes.range(of: Data(text.utf8)) != nil { found.insert(name) }
            }
        }
        return found
    }
}
