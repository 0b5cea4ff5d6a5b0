import ApusProtocol

/// One level of a JSON object or array. Its values stay encoded, so numbers and dates keep their exact text.
struct JSONContainer {
    /// The member names; nil for an array.
    private(set) var names: [String]?
    var values: [[UInt8]]

    var isArray: Bool { names == nil }

    /// Creates an empty object.
    init() {
        names = []
        values = []
    }

    /// Parses the top level of a JSON object or array. Returns nil for any other value.
    init?(_ json: [UInt8]) {
        switch json.first {
        case UInt8(ascii: "{"):
            let members = JSONSlice.orderedMembers(of: json.span)
            names = members.map(\.name)
            values = members.map { Array(json[$0.value.range]) }
        case UInt8(ascii: "["):
            guard let places = try? JSONScanner.elements(json.span, in: json.indices) else { return nil }
            values = places.map { Array(json[$0]) }
        default: return nil
        }
    }

    /// Accesses a member of an object. If the container is an array, reading returns nil and writing has no
    /// effect.
    subscript(name: String) -> [UInt8]? {
        get { names?.firstIndex(of: name).map { values[$0] } }
        set {
            if let index = names?.firstIndex(of: name) {
                names?.remove(at: index)
                values.remove(at: index)
            }
            guard let newValue, let index = names?.prefix(while: { $0 < name }).count else { return }
            names?.insert(name, at: index)
            values.insert(newValue, at: index)
        }
    }

    var json: [UInt8] {
        var bytes: [UInt8] = [UInt8(ascii: names == nil ? "[" : "{")]
        for (index, value) in values.enumerated() {
            if index > 0 { bytes.append(UInt8(ascii: ",")) }
            if let name = names?[index] {
                JSONWriter.append(string: name, to: &bytes)
                bytes.append(UInt8(ascii: ":"))
            }
            bytes += value
        }
        bytes.append(UInt8(ascii: names == nil ? "]" : "}"))
        return bytes
    }

    /// Sorts an array's elements in groups of `size`, after which only `json` is meaningful.
    mutating func sort(groupsOf size: Int) {
        values = stride(from: 0, to: values.count, by: size)
            .map { Array(values[$0...].prefix(size).joined(separator: ",".utf8)) }
            .sorted { $0.lexicographicallyPrecedes($1) }
    }

    /// Applies `change` to each object or array at `path`, and returns the edited JSON. A `*` in the path
    /// matches every member or element.
    static func editing(
        _ json: [UInt8], at path: ArraySlice<String>, _ change: (inout JSONContainer) -> Void
    ) -> [UInt8] {
        guard var container = JSONContainer(json) else { return json }
        guard let first = path.first else {
            change(&container)
            return container.json
        }
        for index in container.values.indices where first == "*" || container.names?[index] == first {
            container.values[index] = editing(container.values[index], at: path.dropFirst(), change)
        }
        return container.json
    }
}
