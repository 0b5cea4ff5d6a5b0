/// A value that provides one or more parts of an actor's key.
///
/// Methods that name an actor accept several such values, and join their parts.
///
/// ```swift
/// struct TicketKey: ActorKeyConvertible {
///     var tenant: String, number: Int
///     var keyParts: [String] { [tenant, "\(number)"] }
/// }
/// ```
public protocol ActorKeyConvertible: Sendable {
    /// The parts of the key, in order.
    var keyParts: [String] { get }
}

extension String: ActorKeyConvertible {
    /// The string as a single part, even if it contains a slash.
    public var keyParts: [String] { [self] }
}

extension [String]: ActorKeyConvertible {
    /// One part for each element.
    public var keyParts: [String] { self }
}

extension ActorKey: ActorKeyConvertible, Codable {
    /// The same as `parts`.
    public var keyParts: [String] { parts }

    /// Joins the parts of several values, without validating the result.
    package init(joining values: [any ActorKeyConvertible]) {
        self.init(unchecked: values.flatMap { $0.keyParts })
    }

    /// Decodes a key from an array of strings.
    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        self.init(unchecked: try container.decode([String].self))
        if let validationError {
            throw DecodingError.dataCorruptedError(in: container, debugDescription: "\(validationError)")
        }
    }

    /// Encodes the key as an array of strings.
    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(parts)
    }
}
