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
        // Searching for one byte is much faster, and rules out most values.
        guard stored.contains(UInt8(ascii: "$")) else { return false }
        return stored.firstRange(of: #""\#(name)":{"dropped":"#.utf8) != nil
    }

    /// Merges the `$apusSetAside` members of a value, without the objects whose unread members are all
    /// `removed`. Apus writes only one such member, so the count of dropped objects comes from the first.
    /// Malformed members and counts are skipped, so that they cannot prevent the state from loading.
    init(_ members: [[UInt8]] = [], removed: [PropertyChange] = []) {
        let members = members.compactMap(JSONContainer.init)
        if let dropped = members.first?["dropped"] {
            droppedCount = (try? PayloadCoding.decode(Int.self, from: dropped)) ?? 0
        }
        for member in members {
            guard let json = member["objects"], let list = JSONContainer(json) else { continue }
            objects += list.values.filter { !Self.isErased($0, by: removed) }
        }
    }

    /// Whether all unread members of a set-aside object are declared as removed. A malformed object is kept.
    private static func isErased(_ object: [UInt8], by removals: [PropertyChange]) -> Bool {
        guard let json = JSONContainer(object)?["unread"],
            let paths = try? PayloadCoding.decode([[String]].self, from: json)
        else { return false }
        return paths.allSatisfy { path in removals.contains { $0.matches(path) } }
    }

    /// Sets a whole value aside, with its location and the paths of its unread members.
    mutating func add(_ value: ValueTree) {
        let unreadPaths = Set(value.unreadPaths).sorted { $0.dotted < $1.dotted }
        var object = JSONContainer()
        object["key"] = value.key
        object["value"] = value.mergedJSON
        // Encoding strings cannot fail.
        object["path"] = try? PayloadCoding.encode(value.path.dotted)
        object["unread"] = try? PayloadCoding.encode(unreadPaths)
        objects.append(object.json)
    }

    /// Permanently drops objects, so that they never fail a turn. Starting with the oldest, keeps each object
    /// that still fits into both `bytesMax` and `freeBytes`, and counts the others.
    /// - Returns: False, without any change, if `freeBytes` is too small even for `json` without objects.
    mutating func trim(toFit freeBytes: Int) -> Bool {
        var room = min(Self.bytesMax, freeBytes - Self.overheadBytes)
        guard room >= 0 else { return false }
        var fitting: [[UInt8]] = []
        for object in objects {
            let sizeWithComma = object.count + 1
            guard sizeWithComma <= room else { continue }
            room -= sizeWithComma
            fitting.append(object)
        }
        // The count was read from storage, so clamp it to prevent an overflow.
        droppedCount = min(droppedCount, .max / 2) + objects.count - fitting.count
        objects = fitting
        return true
    }

    /// The value of the stored member. `exist(in:)` relies on the count being first.
    var json: [UInt8] {
        var json = Array(#"{"dropped":\#(droppedCount),"objects":["#.utf8)
        json += objects.joined(separator: ",".utf8)
        json += "]}".utf8
        return json
    }
}
