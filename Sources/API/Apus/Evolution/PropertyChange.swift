/// A renamed or removed property of an actor's state.
///
/// ```swift
/// struct State: DurableState {
///     static let propertyChanges: [PropertyChange] = [
///         .renamed("subject", formerly: "title"), .removed("items.*.note"),
///     ]
///
///     var subject = ""
///     var items: [Item] = []
/// }
/// ```
///
/// A path consists of current property names, separated by periods. `*` matches every element of an array or
/// a set, and every value of a dictionary.
public struct PropertyChange: Sendable {
    /// The path component that matches every element of a collection.
    static let wildcard: String = "*"

    package let path: [String]
    /// The property's name before the rename, or nil if this change is a removal.
    package let formerName: String?

    /// Declares that the property at `path` was renamed from `formerly`.
    ///
    /// The value stays stored under the former name, so that the previous release can still use it.
    public static func renamed(_ path: String, formerly: String) -> PropertyChange {
        PropertyChange(path: components(of: path), formerName: formerly)
    }

    /// Erases the stored values of a property that the state no longer has.
    public static func removed(_ path: String) -> PropertyChange {
        PropertyChange(path: components(of: path), formerName: nil)
    }

    private static func components(of path: String) -> [String] {
        path.split(separator: ".", omittingEmptySubsequences: false).map(String.init)
    }

    /// Whether this change applies to the property at the path `other`.
    package func matches(_ other: [String]) -> Bool {
        path.elementsEqual(other) { $0 == Self.wildcard || $0 == $1 }
    }

    /// Whether the path ends at a named property, and the former name is not a path.
    var isWellFormed: Bool {
        let namesProperty = !path.contains("") && path.last != Self.wildcard
        let isFormerNameAPath = formerName?.contains(".") == true
        return namesProperty && !isFormerNameAPath
    }

    /// Whether a later rename uses this rename's current name, or has the same former name in the same
    /// object.
    func sharesName(with later: PropertyChange) -> Bool {
        if matches(later.path) { return true }
        let laterParent = Array(later.path.dropLast())
        if let laterFormerName = later.formerName, matches(laterParent + [laterFormerName]) { return true }
        return formerName == later.formerName && path.dropLast().elementsEqual(laterParent)
    }

    /// Whether any object in `json` has the property at `path`.
    func hasValue(in json: [UInt8]) -> Bool {
        guard let name = path.last else { return false }
        var isFound = false
        _ = JSONContainer.editing(json, at: path.dropLast()) { object in
            if object[name] != nil { isFound = true }
        }
        return isFound
    }
}
