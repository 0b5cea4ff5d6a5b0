import ApusBase
import ApusGateway
import ApusProtocol
import Foundation
import TestSupport
import Testing

@Suite("Administrative operations", .timeLimit(.minutes(2))) struct AdminOperationTests {
    private func match(_ method: String, _ target: String) throws -> AdminMatch? {
        guard case .admin(let match) = try HTTPRoute(method: method, uri: target) else { return nil }
        return match
    }

    private func action<Output>(of request: AdminRequest<Output>) throws -> AdminAction? {
        try match(request.method, request.target)?.action
    }

    @Test("The request of each definition reaches that definition, and has an action of its own")
    func requestsReachTheirDefinitions() throws {
        var actions: Set<AdminAction> = []
        for route in AdminDefinition.all.map(\.route) {
            let names: [String] = route.placeholders + route.parameters
            let target = route.target(with: Dictionary(uniqueKeysWithValues: names.map { ($0, "7") }))
            let found = try #require(try match(route.method, target))
            #expect(found.definition.route == route)
            actions.insert(found.action)
        }
        #expect(actions.count == AdminDefinition.all.count)
    }

    @Test("Any name arrives unchanged from a path or a query")
    func namesArriveUnchanged() throws {
        var random = SplitMix64(seed: 91)
        let pieces: [String] = ["a", "/", "?", "&", "=", "%", "%2F", " ", "+", "{key}", "é", "\u{301}", "."]
        for _ in 0..<200 {
            let count = Int.random(in: 1...5, using: &random)
            let name: String = pieces.shuffled(using: &random).prefix(count).joined()
            let limit = try #require(ActorAddress(limit: name))
            let expected: [AdminAction?] = [
                .access(.revoke(name)), .limits(.show(limit)), .limits(.list(after: limit, limit: 100)),
            ]
            let found: [AdminAction?] = [
                try action(of: AccessAPI.revoke.request(with: ["name": name])),
                try action(of: LimitAPI.show.request(with: ["key": name])),
                try action(of: LimitAPI.list.request(with: ["after": name])),
            ]
            #expect(found == expected)
        }
    }

    @Test("A trailing slash is ignored, except in a limit's key")
    func trailingSlashBelongsOnlyToKeys() throws {
        let limit = try #require(ActorAddress(limit: "a/b/"))
        #expect(try match("HEAD", "/status/")?.action == .node(.status))
        #expect(try match("GET", "/limits/")?.action == .limits(.list(after: nil, limit: 100)))
        #expect(try match("GET", "/limits/a/b/")?.action == .limits(.show(limit)))
    }

    @Test("The access matrix has a row for each definition")
    func matrixCoversEveryDefinition() throws {
        let covered = try AccessMatrixTests.routes.compactMap { try match($0.method, $0.path) }
        #expect(Set(covered.map(\.definition.route)) == Set(AdminDefinition.all.map(\.route)))
    }

    @Test("Exactly the changes are audited, with their caller")
    func changesAreAudited() async throws {
        try await AccessMatrixTests.withGateway { running, _ in
            let http = try await running.connect()
            let headers = ["Authorization: Bearer " + AccessMatrixTests.operatorToken]
            for row in AccessMatrixTests.routes where try match(row.method, row.path) != nil {
                _ = try await http.request(row.method, row.path, row.body, headers: headers)
            }
            let json = try await http.request("GET", "/audit", nil, headers: headers).body
            let entries = try JSONDecoder().decode(AuditDocument.Page.self, from: Data(json.utf8)).entries
            let expected: [String] = [
                // A backup has an entry for its start, and another for its completion.
                "backup", "backup", "backup release", "cluster create join token", "cluster down",
                "cluster drain", "cluster init", "cluster join", "cluster leave", "cluster move",
                "cluster promote", "cluster revoke join token", "cluster settings", "cluster upgrade",
                "limits reset stripe", "limits set stripe", "tokens create", "tokens revoke nobody",
            ]
            #expect(entries.map(\.command).sorted() == expected)
            #expect(Set(entries.map(\.by)) == ["operator"])
        }
    }
}
