import ApusBase
import ApusProtocol
import ApusTransport

/// The words in double quotes in a report's statement.
///
/// SQLite reads such a word as text if no column has its name, so an actor that lacks a column would return
/// wrong values instead of an error. SQLite never reads a word in backticks as text. Compiling the statement
/// with backticks therefore shows how an actor's database reads the word.
struct QuotedNames: Sendable {
    /// The place of a word in the statement, in bytes.
    typealias Place = Range<Int>

    private static let quote: UInt8 = UInt8(ascii: "\"")

    private let statement: [UInt8]
    /// The words that are a name for at least one actor.
    private var names: [Place] = []
    /// The words that have been text for every actor so far.
    private var texts: [Place] = []

    init(in sql: String) {
        statement = Array(sql.utf8)
        let tokens: [ArraySlice<UInt8>] = Array(SQLTokens(statement))
        // These statements read no columns of rows.
        guard !["pragma", "explain"].contains(where: { tokens.first?.isSQLToken($0) == true }) else { return }
        for token in tokens where token.first == Self.quote {
            // A doubled quote splits a word into adjacent tokens.
            let start: Int =
                texts.last?.upperBound == token.startIndex ? texts.removeLast().lowerBound : token.startIndex
            texts.append(start..<token.endIndex)
        }
    }

    /// Whether a further actor could show that a word is a name.
    var hasTexts: Bool { !texts.isEmpty }

    /// The words that are text for every actor, with their quotes.
    var textWords: [String] { texts.map { String(decoding: statement[$0], as: UTF8.self) } }

    /// SQL that compiles only if every word is a name, or nil if the statement has no such words.
    var probeOfAllWords: String? { hasTexts ? probe(of: texts) : nil }

    /// Returns the words that have been text so far, but are names for this actor.
    func findNames(in actor: any SelectedActor) async throws -> [Place] {
        guard hasTexts else { return [] }
        if try await reads(texts, asNamesIn: actor) { return texts }
        guard texts.count > 1 else { return [] }
        var found: [Place] = []
        for place in texts {
            if try await reads([place], asNamesIn: actor) { found.append(place) }
        }
        return found
    }

    mutating func add(names found: [Place]) {
        names += texts.filter(found.contains)
        texts.removeAll(where: found.contains)
    }

    /// Throws SQLite's error if the actor lacks a column that another actor has.
    func requireNames(in actor: any SelectedActor) async throws {
        guard !names.isEmpty else { return }
        _ = try await actor.query(probe(of: names))
    }

    private func reads(_ places: [Place], asNamesIn actor: any SelectedActor) async throws -> Bool {
        do {
            return try await actor.query(probe(of: places)) != nil
        } catch let error as DatabaseError where error.reason == .statement {
            return false
        } catch OperatorFailure.refused(let error)
            where error.group == "database" && error.code == DatabaseError.Reason.statement.rawValue
        {
            return false
        }
    }

    /// Returns SQL that compiles the statement with these words in backticks, and does not run it.
    private func probe(of places: [Place]) -> String {
        var bytes: [UInt8] = statement
        for place in places.sorted(by: { $0.lowerBound > $1.lowerBound }) {
            let word = String(decoding: statement[place].dropFirst().dropLast(), as: UTF8.self)
            let name: String = word.replacing("\"\"", with: "\"").doubling("`")
            // The spaces keep the name apart from a neighbor in backticks.
            bytes.replaceSubrange(place, with: " `\(name)` ".utf8)
        }
        return "EXPLAIN QUERY PLAN " + String(decoding: bytes, as: UTF8.self)
    }
}
