/// The former objects whose unread members could not be attached to any object with certainty (W82).
///
/// They are stored in the member `$apusSetAside` of the value that they came from, or of its first object if
/// it is a collection. They are therefore atomic with the value, and every release can still decode it.
package struct SetAsideValues: Sendable {
    package static let name: String = "$apusSetAside"
    package static let bytesMax: Int = 256 << 10
    /// An upper bound on the size of the members around the objects.
    private static let overheadBytes: Int = 128

    private var objects: [[UInt8]] = []
    /// The number of objects that did not fit.
    private var droppedCount: Int = 0

    var isEmpty: Bool { objects.isEmpty && droppedCount == 0 }

    /// Whether a stored value has values that were set aside.
    package static func exist(in stored: [UInt8]) -> Bool {
        stored.contains(UInt8(ascii: "$")) && stored.firstRange(of: #""\#(name)":{"dropped":"#.utf8) != nil
    }

    /// Reads the stored members, and erases the objects whose unread members are all `removed`.
    init(_ members: [[UInt8]] = [], removed: [PropertyChange] = []) {
        let members = members.compactMap(JSONContainer.init)
        droppedCount = (try? PayloadCoding.decode(Int.self, from: members.first?["dropped"] ?? [])) ?? 0
        objects = members.flatMap { JSONContainer($0["objects"] ?? [])?.values ?? [] }.filter { object in
            let paths = try? PayloadCoding.decode(
                [[String]].self, from: JSONContainer(object)?["unread"] ?? [])
            return paths?.allSatisfy { path in removed.contains { $0.matches(path) } } != true
        }
    }

    mutating func add(_ value: ValueTree) {
        var object = JSONContainer()
        (object["key"], object["value"]) = (value.key, value.mergedJSON)
        object["path"] = try? PayloadCoding.encode(value.path.dotted)
        object["unread"] = try? PayloadCoding.encode(Set(value.unreadPaths).sorted { $0.dotted < $1.dotted })
        objects.append(object.json)
    }

    /// Returns the member to store, or nil if there is none or no room for it. Drops the newest objects that
    /// exceed `bytesMax` or `freeBytes`, so that they never fail a turn.
    mutating func member(within freeBytes: Int) -> [UInt8]? {
        var room = min(Self.bytesMax, freeBytes - Self.overheadBytes)
        guard !isEmpty, room >= 0 else { return nil }
        let fitting = objects.filter { object in
            guard object.count < room else { return false }
            room -= object.count + 1
            return true
        }
        (objects, droppedCount) = (fitting, min(droppedCount, .max / 2) + objects.count - fitting.count)
        return #"{"dropped":\#(droppedCount),"objects":["#.utf8 + Array(objects.joined(separator: ",".utf8))
            + "]}".utf8
    }
}
