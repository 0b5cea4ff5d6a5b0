import ClientProtocol
import Foundation
import Testing

@Suite("The errors page matches the code")
struct ErrorPageTests {
    private struct Entry {
        /// The group and the code, such as `actor.not_found`.
        var name: String
        var status: String
        var cause: String
        var remedy: String
    }

    private static func entries() throws -> [Entry] {
        try ReferencePage("errors").text().split(separator: "\n").compactMap { line in
            guard let row = line.wholeMatch(of: /\| `(\w+\.\w+)` \|([^|]*)\|([^|]*)\|([^|]*)\|/) else {
                return nil
            }
            let cells = [row.1, row.2, row.3, row.4].map { $0.trimmingCharacters(in: .whitespaces) }
            return Entry(name: cells[0], status: cells[1], cause: cells[2], remedy: cells[3])
        }
    }

    /// The errors that the node and the clients create with a literal code.
    private static func literalNames() throws -> Set<String> {
        var names: Set<String> = []
        for source in try ReferencePage.sources() {
            for call in source.components(separatedBy: "ActorError(").dropFirst() {
                guard let code = call.prefixMatch(of: /\s*"(\w+)"/),
                    let group = call.firstMatch(of: /group: "(\w+)"/)
                else { continue }
                names.insert("\(group.1).\(code.1)")
            }
        }
        for source in try ReferencePage.sources(in: "clients/javascript/src", extension: "js") {
            names.formUnion(source.matches(of: /clientError\("(\w+)"/).map { "client.\($0.1)" })
        }
        return names
    }

    /// The errors whose code is a `DatabaseError.Reason`.
    private static func databaseNames() throws -> [String] {
        let sources = try ReferencePage.sources(in: "Sources/Base/SQLValues").joined()
        let reasons = try #require(sources.firstMatch(of: /enum Reason\b[^}]*/)).output
        return reasons.matches(of: /\n\s*case (\w+)/).map { "database.\($0.1)" }
    }

    @Test func everyErrorIsListedAndNoOthers() throws {
        let names = try Self.literalNames().union(Self.databaseNames())
        let listed = try Set(Self.entries().map(\.name))
        #expect(names.subtracting(listed) == [], "add these errors to docs/reference/errors.md")
        #expect(listed.subtracting(names) == [], "remove these errors from docs/reference/errors.md")
    }

    @Test func everyEntryHasItsStatusACauseAndARemedy() throws {
        for entry in try Self.entries() {
            let parts = entry.name.split(separator: ".").map(String.init)
            let status = ActorError(parts[1], "", group: parts[0]).httpStatus
            // Clients create these errors, so there is no response with a status.
            let isLocal = parts[0] == "client" || entry.name == "request.outcome_unknown"
            #expect(entry.status == (isLocal ? "" : String(status)), "\(entry.name)")
            #expect(!entry.cause.isEmpty && !entry.remedy.isEmpty, "\(entry.name)")
        }
    }
}
