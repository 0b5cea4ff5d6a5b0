/// An SQL statement and its parameters, usually written as a string literal.
///
/// ```swift
/// let names = try turn.db.query(String.self, "SELECT name FROM people WHERE age > \(age)")
/// ```
///
/// Interpolated values are bound as parameters and never inserted into the text. This prevents SQL injection,
/// and allows the compiled statement to be reused.
public struct SQL: ExpressibleByStringInterpolation, Hashable, Sendable, CustomStringConvertible {
    /// The text, with a `?` for each value.
    public private(set) var text: String
    /// The values that are bound to the statement's placeholders, in order.
    public private(set) var parameters: [SQLValue]
    /// The first binding error. Interpolation cannot throw, so it is thrown when the statement runs.
    package private(set) var bindingError: String?
    /// Interpolated collections that are still bound as JSON.
    private var collections: [BoundCollection] = []

    /// Creates a statement from text that is only known at run time.
    ///
    /// - Warning: The text is executed as is. Pass untrusted values in `parameters`.
    /// - Parameter text: The SQL, with a `?` for each parameter.
    /// - Parameter parameters: The values to bind, in order.
    public init(text: String, parameters: [SQLValue] = []) {
        self.text = text
        self.parameters = parameters
    }

    public init(stringLiteral value: String) { self.init(text: value) }

    public init(stringInterpolation interpolation: StringInterpolation) {
        self = interpolation.sql
        guard !collections.isEmpty else { return }
        let expansion = InListExpansion(of: self, collections)
        text = String(decoding: expansion.text, as: UTF8.self)
        parameters = expansion.parameters
        collections = expansion.unexpanded
        bindingError = bindingError ?? expansion.bindingError
    }

    private mutating func bind<Value: Encodable>(_ value: Value) {
        do {
            let (stored, document) = try SQLValue.encode(value)
            var collection: BoundCollection?
            switch stored {
            case .text(let json): collection = document.flatMap { BoundCollection($0, json: json) }
            case .blob where value is [UInt8]: collection = BoundCollection(.bytes)
            default: break
            }
            if let collection { append(collection) }
            parameters.append(stored)
        } catch {
            parameters.append(.null)
            bindingError = bindingError ?? SQLValue.errorMessage(error)
        }
        text += "?"
    }

    /// Registers a collection from a fragment that is about to be appended, and shifts its offset and
    /// parameter index accordingly.
    private mutating func append(_ collection: BoundCollection) {
        var moved = collection
        moved.offset += text.utf8.count
        moved.parameterIndex += parameters.count
        collections.append(moved)
    }

    /// Builds a statement from an interpolated string literal.
    public struct StringInterpolation: StringInterpolationProtocol {
        fileprivate var sql = SQL(text: "")

        public init(literalCapacity: Int, interpolationCount: Int) {
            sql.text.reserveCapacity(literalCapacity + interpolationCount)
            sql.parameters.reserveCapacity(interpolationCount)
        }

        public mutating func appendLiteral(_ literal: String) { sql.text += literal }

        /// Binds a value: numbers, text, `Data`, `Date`, `UUID`, `Decimal`, enumerations with raw values, and
        /// any other `Encodable` value as JSON.
        ///
        /// In an `IN` list, as in `id IN (\(ids))`, a collection is expanded into its elements.
        public mutating func appendInterpolation<Value: Encodable>(_ value: Value) { sql.bind(value) }

        /// Binds a value, or NULL for nil.
        public mutating func appendInterpolation<Value: Encodable>(_ value: Value?) {
            if let value {
                sql.bind(value)
            } else {
                appendInterpolation(SQLValue.null)
            }
        }

        /// Binds a raw SQLite value.
        public mutating func appendInterpolation(_ value: SQLValue) {
            sql.text += "?"
            sql.parameters.append(value)
        }

        /// Adds a piece of SQL with its own values, such as a condition that several statements share.
        public mutating func appendInterpolation(_ piece: SQL) {
            for collection in piece.collections { sql.append(collection) }
            sql.text += piece.text
            sql.parameters += piece.parameters
            sql.bindingError = sql.bindingError ?? piece.bindingError
        }
    }

    public var description: String { text }
}
