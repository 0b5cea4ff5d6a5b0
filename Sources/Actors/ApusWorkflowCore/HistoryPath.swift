import ApusBase

/// One part of an operation's path: the name of an operation or scope, or the number of a loop's iteration.
package enum PathComponent: Hashable, Sendable, CustomStringConvertible {
    case name(String)
    case iteration(UInt64)

    /// Compares names by their UTF-8 bytes rather than by Unicode equivalence, to match storage and
    /// idempotency keys.
    package static func == (left: Self, right: Self) -> Bool {
        switch (left, right) {
        case (.name(let name), .name(let other)): name == other && name.utf8.elementsEqual(other.utf8)
        case (.iteration(let number), .iteration(let other)): number == other
        default: false
        }
    }

    package var description: String {
        switch self {
        case .name(let name): name
        case .iteration(let number): "#\(number)"
        }
    }
}

/// Identifies an operation within its run: the enclosing scopes and loop iterations, followed by its name
/// (W1).
package struct HistoryPath: Hashable, Sendable, CustomStringConvertible {
    /// The maximum nesting depth of scopes.
    package static let depthMax = 64
    /// The maximum length of an operation's name, in bytes.
    package static let nameBytesMax = 256

    package var components: [PathComponent]
    package init(_ components: [PathComponent]) { self.components = components }

    package var description: String { components.map(\.description).joined(separator: "/") }

    func isUnder(_ scope: HistoryPath) -> Bool { components.starts(with: scope.components) }

    func write(to writer: inout ByteWriter) {
        writer.varint(components.count)
        for component in components {
            switch component {
            case .name(let name):
                writer.byte(0)
                writer.string(name)
            case .iteration(let number):
                writer.byte(1)
                writer.varint(number)
            }
        }
    }

    static func read(_ reader: inout ByteReader) throws(WireError) -> HistoryPath {
        let count = try reader.count("path", limit: depthMax)
        var components: [PathComponent] = []
        components.reserveCapacity(count)
        for _ in 0..<count {
            switch try reader.byte() {
            case 0: components.append(.name(try reader.string()))
            case 1: components.append(.iteration(try reader.varint()))
            case let tag: throw .unknown(what: "path component", value: UInt64(tag))
            }
        }
        return HistoryPath(components)
    }
}
