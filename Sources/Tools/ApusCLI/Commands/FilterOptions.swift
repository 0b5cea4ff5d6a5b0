import ApusBase
import ApusProtocol
import ArgumentParser

/// The options that select actors, for lists, counts and bulk commands.
struct FilterOptions: ParsableArguments {
    @Option(help: "Select actors of this kind. Repeat for several kinds.")
    var kind: [String] = []

    @Option(
        help: "Select actors whose run has this status, such as failed. Repeat for several statuses.",
        completion: .list(ActorFilter.statusNames))
    var status: [String] = []

    @Option(
        name: .customLong("where"),
        help: ArgumentHelp(
            "Select by a search attribute, such as customer=c-42 or 'total>=100'. Repeat to combine.",
            discussion: "The comparisons are =, <, <=, >, >= and ^= (begins with).", valueName: "condition"))
    var conditions: [String] = []

    @Option(help: ArgumentHelp("Select actors that have no step, errorType or attr.NAME.", valueName: "name"))
    var missing: [String] = []

    @Option(
        name: .customLong("key"),
        help: ArgumentHelp(
            "Select actors whose key matches this pattern. Repeat for several patterns.",
            discussion: "org-1/% selects the key org-1 and all keys below it, but not org-10.",
            valueName: "pattern"))
    var keyPatterns: [String] = []

    @Option(help: "Select actors whose key begins with this text. To select one tenant, use --key.")
    var prefix: String?

    @Option(help: ArgumentHelp("Select runs whose current or failed step has this name.", valueName: "name"))
    var step: String?

    @Flag(help: "Select runs that have an error: failed, retrying, stalled or parked ones.")
    var failing = false

    @Option(
        help: ArgumentHelp(
            "Select actors that need attention: \(AttentionReason.names).",
            valueName: "reason"))
    var attention: String?

    @Option(help: ArgumentHelp("Select runs whose error contains this text.", valueName: "text"))
    var error: String?

    @Option(help: ArgumentHelp("Select runs whose error has exactly this type.", valueName: "type"))
    var errorType: String?

    @Option(
        help: ArgumentHelp(
            "Select runs that have had their status for at least this long, such as 90s, 15m, 1h or 2d.",
            valueName: "duration"))
    var older: String?

    @Option(
        help: ArgumentHelp(
            "Select runs that have had their status for less than this.", valueName: "duration"))
    var newer: String?

    @Option(
        help: ArgumentHelp(
            "Select actors created at or after this date, RFC 3339 time or age.", valueName: "time"))
    var createdAfter: String?

    @Option(help: ArgumentHelp("Select actors created before this time.", valueName: "time"))
    var createdBefore: String?

    @Option(help: ArgumentHelp("Select the child runs of this actor, given as KIND/KEY.", valueName: "actor"))
    var parent: String?

    @Option(
        help: ArgumentHelp(
            "Select actors whose key, attribute, step or error matches this text.", valueName: "text"))
    var search: String?

    private static let comparisons: [(symbol: String, name: AttributeCondition.Comparison)] = [
        (">=", .greaterOrEqual), ("<=", .lessOrEqual), ("^=", .prefix), ("==", .equal), ("=", .equal),
        (">", .greater), ("<", .less),
    ]

    func validate() throws { _ = try filter }

    /// The filter, parsed by the same rules as the parameters of an HTTP request.
    var filter: ActorFilter {
        get throws(ValidationError) {
            let single = [
                ("prefix", prefix), ("step", step), ("failing", failing ? "true" : nil), ("error", error),
                ("errorType", errorType), ("older", older), ("newer", newer), ("createdAfter", createdAfter),
                ("createdBefore", createdBefore), ("parent", parent), ("q", search), ("attention", attention),
            ]
            var parameters = kind.map { ("kind", $0) } + status.map { ("status", $0) }
            parameters += keyPatterns.map { ("key", $0) }
            parameters += single.compactMap { name, value in value.map { (name, $0) } }
            parameters += try conditions.map(Self.parseCondition) + missing.map { ("missing", $0) }
            var filter = ActorFilter()
            do throws(ActorError) {
                for (name, value) in parameters { _ = try filter.set(name, to: value) }
            } catch {
                throw ValidationError(error.message)
            }
            if let kind = filter.kinds.first(where: { (try? ActorKind($0)) == nil }) {
                throw ValidationError("\"\(kind)\" is not a valid actor kind")
            }
            return filter
        }
    }

    /// Converts a `--where` condition such as `total>=100` to a query parameter. Spaces after the operator
    /// are part of the value, unless a space also precedes the operator.
    private static func parseCondition(_ condition: String) throws(ValidationError) -> (String, String) {
        let text = condition.unicodeScalars.drop { $0 == " " }
        let name = text.prefix { !"=<>^! ".unicodeScalars.contains($0) }
        let rest = text.dropFirst(name.count).drop { $0 == " " }
        guard let comparison = comparisons.first(where: { rest.starts(with: $0.symbol.unicodeScalars) }),
            // Reject unsupported operators such as `<>` and `>>`, whose second character would otherwise be
            // parsed as part of the value.
            [.equal, .prefix].contains(comparison.name)
                || !rest.dropFirst(comparison.symbol.count).prefix(1).contains(
                    where: "<>=!~^".unicodeScalars.contains)
        else {
            throw ValidationError(
                """
                --where "\(condition)" needs the form NAME=VALUE, or one of <, <=, >, >= and ^= in place of \
                =; put a condition with < or > in quotes
                """)
        }
        var value = rest.dropFirst(comparison.symbol.count)
        if name.count + rest.count < text.count { value = value.drop { $0 == " " } }
        let attribute: Substring = String(name).trimmingPrefix(ActorFilter.attributePrefix)
        return ("\(ActorFilter.attributePrefix)\(attribute).\(comparison.name.rawValue)", String(value))
    }
}
