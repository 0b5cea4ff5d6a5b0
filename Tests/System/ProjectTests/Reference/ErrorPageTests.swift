import ApusProtocol
import Foundation
import Testing

@Suite("The errors page matches the code")
struct ErrorPageTests {
    /// Maps each generated section of the error reference to the error groups that it lists.
    private static let sections = [
        "actors": ["actor", "blob", "lease", "internal", "test"],
        "queues": ["queue", "event", "stream", "outbox", "message"],
        "schedules": ["schedule"], "databases": ["database"],
        "requests": ["request", "session", "connection"],
        "access": ["access", "webhook"], "nodes": ["node", "disk", "backup"], "clusters": ["cluster"],
    ]

    /// Returns the Swift constant and the doc comment of each catalogued error, keyed by error code.
    private static func declarations() throws -> [String: (constant: String, cause: String)] {
        let file = Repository.root.appending(
            path: "Sources/Gateway/ApusProtocol/ErrorCatalogue.swift")
        let pattern = /((?: *\/\/\/.*\n)+) *public static let (\w+)(?:: Self)? = Self\(\s*"([\w.]+)"/
        let matches = try String(contentsOf: file, encoding: .utf8).matches(of: pattern)
        return Dictionary(
            uniqueKeysWithValues: matches.map { match in
                let cause = match.1.split(whereSeparator: \.isWhitespace).filter { $0 != "///" }
                return (String(match.3), (String(match.2), cause.joined(separator: " ")))
            })
    }

    @Test("The page lists the catalogue")
    func thePageListsTheCatalogue() throws {
        let declarations = try Self.declarations()
        #expect(Set(declarations.keys) == Set(ActorError.Code.all.map(\.description)), "update Code.all")
        let groups = Set(Self.sections.values.joined())
        #expect(ActorError.Code.all.filter { !groups.contains($0.group) } == [], "add a section")
        for (section, groups) in Self.sections {
            let rows = try ActorError.Code.all.filter { groups.contains($0.group) }.map { code in
                let (constant, cause) = try #require(declarations[code.description])
                // Leave the HTTP status empty for errors that originate in the client.
                let status =
                    [.outcomeUnknown, .tlsFailed, .runBlocked].contains(code) ? "" : String(code.httpStatus)
                let remedy = try #require(code.remedy)
                return "| `\(code)` | `.\(constant)` | \(status) | \(cause) | \(remedy) |"
            }
            try ReferencePage("errors").expect(
                section: section,
                toBe: ["| Error | Swift | HTTP | Cause | Remedy |", "|---|---|---|---|---|"] + rows)
        }
    }

    @Test("Sources use the catalogue instead of strings")
    func sourcesUseTheCatalogueInsteadOfStrings() throws {
        let literals = try ReferencePage.sources().flatMap { source in
            source.components(separatedBy: "ActorError(").dropFirst().compactMap { call in
                call.prefixMatch(of: /\s*"(\w+)"/).flatMap { code in
                    call.firstMatch(of: /group: "(\w+)"/).map { "\($0.1).\(code.1)" }
                }
            }
        }
        #expect(literals == [], "add these errors to ErrorCatalogue.swift and use their constants")
    }

    @Test("Every database reason is in the catalogue")
    func everyDatabaseReasonIsInTheCatalogue() throws {
        let sources = try ReferencePage.sources(in: "Sources/Base/ApusBase/SQL").joined()
        let reasons = try #require(sources.firstMatch(of: /enum Reason\b[^}]*/)).output
        let listed = ActorError.Code.all.filter { $0.group == "database" }.map(\.name)
        #expect(Set(reasons.matches(of: /\n\s*case (\w+)/).map { String($0.1) }) == Set(listed))
    }

    @Test("The page lists the errors of the JavaScript client")
    func thePageListsTheErrorsOfTheJavaScriptClient() throws {
        let sources = try ReferencePage.sources(in: "clients/javascript/src", extension: "js").joined()
        let listed = try ReferencePage("errors").text().matches(of: /\| `client\.(\w+)` \|/).map(\.1)
        #expect(Set(sources.matches(of: /clientError\("(\w+)"/).map(\.1)) == Set(listed))
    }
}
