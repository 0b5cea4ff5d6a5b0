/// Detects that a SQL migration was edited after an actor applied it.
///
/// The stored form is the byte 1, followed by the checksum of each applied migration as eight hexadecimal
/// digits. A checksum ignores whitespace, comments and bound values.
package struct MigrationChecksums: Sendable {
    private static let digitCount: Int = 8

    package let checksums: [String]
    private let migrations: [SQL]

    package init(_ migrations: [SQL]) {
        self.migrations = migrations
        checksums = migrations.map { migration in
            let tokens = SQLTokens(migration.text.utf8).filter { !$0.isSQLToken(";") }
            let hash = XXH64.hash(Array(tokens.joined(separator: [0])))
            return String(String(hash | 1 << 63, radix: 16).suffix(Self.digitCount))
        }
    }

    /// Returns an error message if the migration at `index` no longer matches the applied checksum. Returns
    /// nil if it matches, or if the migration acknowledges the edit with the SQL comment `formerly
    /// <checksum>`.
    package func problem(at index: Int, applied checksum: String) -> String? {
        guard checksums.indices.contains(index), checksums[index] != checksum,
            !migrations[index].text.contains("formerly \(checksum)")
        else { return nil }
        return """
            database migration \(index + 1) was edited, but existing actors do not repeat it; restore it \
            and append a new migration, or accept the edit with the SQL comment `/* formerly \(checksum) */`
            """
    }

    /// Compares the first `applied` migrations with their stored checksums.
    /// - Returns: an error message for each edited migration, and the value to store once all migrations are
    ///   applied.
    package func compare(with stored: [UInt8]?, applied: Int) -> (problems: [String], updated: [UInt8]) {
        let digits = stored?.dropFirst() ?? []
        let known: [String] = (0..<max(0, min(applied, digits.count / Self.digitCount))).map {
            String(decoding: digits.dropFirst($0 * Self.digitCount).prefix(Self.digitCount), as: UTF8.self)
        }
        let all: [String] = known + checksums.dropFirst(known.count)
        return (known.enumerated().compactMap { problem(at: $0, applied: $1) }, [1] + all.flatMap(\.utf8))
    }
}
