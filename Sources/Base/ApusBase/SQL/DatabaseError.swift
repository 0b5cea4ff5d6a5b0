/// An error from a statement or transaction in an actor's database.
///
/// ```swift
/// do {
///     try turn.db.execute("INSERT INTO users (name) VALUES (\(name))")
/// } catch let error where error.reason == .constraint {
///     // The name is already taken.
/// }
/// ```
public struct DatabaseError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The category of a database error.
    public enum Reason: String, Hashable, Sendable {
        /// The statement is invalid or does not match the schema.
        case statement
        /// A UNIQUE, FOREIGN KEY, NOT NULL or CHECK constraint was violated.
        case constraint
        /// The operation is not allowed in an actor's database.
        case refused
        /// A database limit was exceeded.
        case limit
        /// A value cannot be stored, or a column cannot be decoded as the requested type.
        case value
        /// The transaction has already ended.
        case ended
        /// A page could not be read, or memory ran out. A retry may succeed.
        case unavailable
        /// The database is corrupt.
        case damaged
    }

    /// The category of the error.
    public var reason: Reason
    /// The error message, which is SQLite's own if SQLite reported the error.
    public var message: String
    /// The text of the statement, without its values.
    public var statement: String?
    /// The byte offset of the error in `statement`.
    public var offset: Int?
    /// SQLite's extended result code, such as 2067 for a unique index.
    public var code: Int32?
    /// The offset at which an import continues, if a chunk arrived out of order.
    package var expectedChunkOffset: Int?

    /// Creates an error, optionally with the statement that caused it.
    public init(
        _ reason: Reason, _ message: String, statement: String? = nil, offset: Int? = nil, code: Int32? = nil
    ) {
        self.reason = reason
        self.message = message
        self.statement = statement
        self.offset = offset
        self.code = code
    }

    /// The maximum length of the statement in `description`, which keeps log messages short.
    private static let statementCharactersMax = 500

    public var description: String {
        guard let statement else { return message }
        let isLong = statement.utf8.count > Self.statementCharactersMax
        let text = isLong ? statement.prefix(Self.statementCharactersMax) + "…" : statement[...]
        return "\(message)\(locationDescription(in: statement)), in: \(text)"
    }

    private func locationDescription(in statement: String) -> String {
        guard let offset, offset >= 0, offset <= statement.utf8.count else { return "" }
        let before = Array(statement.utf8.prefix(offset)).split(
            separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        return
            " (line \(before.count), column \(String(decoding: before.last ?? [], as: UTF8.self).count + 1))"
    }
}
