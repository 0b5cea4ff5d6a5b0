/// The former objects whose unread members could not be attached to any object with certainty (W82).
///
/// They are stored in the member `$apusSetAside` of the value that they came from, so they are atomic with it
/// and operators see them wherever they see the state.
package struct SetAsideValues: Sendable {
    package static let name: String = "$apusSetAside"
    package static let bytesMax: Int = 256 << 10
    /// The member that holds a value that cannot have additional members, such as an array.
    private static let valueName: String = "$apusValue"
    /// An upper bound on the size of the members around the objects, including `$apusVersion`.
    private static let overheadBytes: Int = 128

    private var objects: [[UInt8]] = []
    /// The number of objects that did not fit.
    private var droppedCount: Int = 0

    var isEmpty: Bool { objects.isEmpty && droppedCount == 0 }

    init() {}

    /// Whether a stored value has values that were set aside. Only `$apusVersion` can precede them.
    package static func exist(in stored: [UInt8]) -> Bool {
        stored.starts(with: "{\"$apus".utf8) && stored.prefix(64).firstRange(of: "\"\(name)\":".utf8) != nil
    }

    /// Whether a stored value is wrapped in `$apusValue`, which releases before 0.5 cannot decode.
    package static func isWrapped(_ stored: [UInt8]) -> Bool {
        exist(in: stored) && JSONContainer(stored)?[valueName] != nil
    }

    /// Takes the values out of `stored`, and erases the objects whose unread members are all `removed`.
    init(takingFrom stored: inout [UInt8], removed: [PropertyChange] = []) {
        guard Self.exist(in: stored), var value = JSONContainer(stored) else { return }
        let own = value[Self.name].flatMap(JSONContainer.init)
        droppedCount = own?["dropped"].flatMap { try? PayloadCoding.decode(Int.self, from: $0) } ?? 0
        objects = (own?["objects"].flatMap(JSONContainer.init)?.values ?? []).filter { object in
            let paths = try? PayloadCoding.decode(
                [[String]].self, from: JSONContainer(object)?["unread"] ?? [])
            return paths?.allSatisfy { path in removed.contains { $0.matches(path) } } != true
        }
        value[Self.name] = nil
        stored = value[Self.valueName] ?? value.json
    }

    mutating func add(_ value: ValueTree) {
        var object = JSONContainer()
        (object["key"], object["value"]) = (value.key, value.mergedJSON)
        object["path"] = try? PayloadCoding.encode(value.path.dotted)
        object["unread"] = try? PayloadCoding.encode(Set(value.unreadPaths).sorted { $0.dotted < $1.dotted })
        objects.append(object.json)
    }

    /// Adds the values to `json`. Drops the newest objects that exceed `bytesMax` or would make the result
    /// larger than `limit`, so that they never fail a turn.
    /// - Parameter wraps: Whether `json` cannot have additional members.
    mutating func adding(to json: [UInt8], wraps: Bool, limit: Int) -> [UInt8] {
        guard !isEmpty else { return json }
        var room = min(Self.bytesMax, limit - json.count - Self.overheadBytes)
        let fitting = objects.filter { object in
            guard object.count < room else { return false }
            room -= object.count + 1
            return true
        }
        (objects, droppedCount) = (fitting, min(droppedCount, .max / 2) + objects.count - fitting.count)
        guard room >= 0, var value = wraps ? JSONContainer() : JSONContainer(json) else { return json }
        if wraps { value[Self.valueName] = json }
        value[Self.name] =
            #"{"dropped":\#(droppedCount),"objects":["#.utf8 + Array(objects.joined(separator: ",".utf8))
            + "]}".utf8
        return value.json
    }
}
