import ApusBase

/// The method, path and query parameters of an administrative operation.
///
/// Examples are `GET /limits?limit&after` and `DELETE /access/{name}`. A final `{key...}` matches the rest of
/// the path, including slashes.
package struct AdminRoute: Hashable, Sendable {
    package enum Segment: Hashable, Sendable {
        case literal(String)
        case placeholder(String)
        case remainder(String)
    }

    package let method: String
    package let segments: [Segment]
    /// The names of the query parameters.
    package let parameters: [String]

    init(_ text: String) {
        let parts: [Substring] = text.split { " ?&".contains($0) }
        method = String(parts[0])
        parameters = parts.dropFirst(2).map(String.init)
        segments = parts[1].split(separator: "/").map { segment in
            guard segment.hasPrefix("{") else { return .literal(String(segment)) }
            let name = String(segment.filter(\.isLetter))
            return segment.hasSuffix("...}") ? .remainder(name) : .placeholder(name)
        }
    }

    package var placeholders: [String] {
        segments.compactMap { segment in
            switch segment {
            case .literal: nil
            case .placeholder(let name), .remainder(let name): name
            }
        }
    }

    /// Returns the percent-encoded values of the placeholders, or `nil` if the path does not match.
    /// - Parameter path: The path's segments. The last one is empty after a trailing slash.
    package func match(_ path: [String]) -> [String: String]? {
        let count: Int = path.last == "" ? path.count - 1 : path.count
        guard count >= segments.count else { return nil }
        var values: [String: String] = [:]
        for (index, segment) in segments.enumerated() {
            switch segment {
            case .literal(let text):
                guard path[index] == text else { return nil }
            case .placeholder(let name):
                values[name] = path[index]
            case .remainder(let name):
                values[name] = path[index...].joined(separator: "/")
                return values
            }
        }
        return count == segments.count ? values : nil
    }

    /// Returns the percent-encoded path and query for the values of the placeholders and parameters.
    package func target(with arguments: [String: String]) -> String {
        assert(
            Set(arguments.keys).subtracting(parameters) == Set(placeholders),
            "the arguments must be those of the route")
        let values: [String: String] = arguments.mapValues { ActorKey.percentEncoded($0) }
        var path: String = ""
        for segment in segments {
            switch segment {
            case .literal(let text): path += "/" + text
            case .placeholder(let name), .remainder(let name): path += "/" + values[name, default: ""]
            }
        }
        let pairs: [String] = parameters.compactMap { name in values[name].map { "\(name)=\($0)" } }
        return pairs.isEmpty ? path : path + "?" + pairs.joined(separator: "&")
    }
}
