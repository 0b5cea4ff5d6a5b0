import ApusBase

/// One way to write a request's path. A command tries the forms in turn, until the node knows the route.
package struct PathForm: Sendable {
    /// A GET request without effects, which returns `status` only if its path reaches the node unchanged.
    package struct Probe: Sendable {
        package let path: String
        package let status: Int
    }

    package let path: String
    /// The probes that must pass first, because a proxy could turn this path into that of another actor.
    package let probes: [Probe]

    /// The probes that work with every release. They detect a proxy that decodes or normalizes whole paths.
    private static let generalProbes: [Probe] = [
        Probe(path: "/%68ealthz", status: 404), Probe(path: "//healthz", status: 404),
    ]

    /// Returns the forms of a percent-encoded path, beginning with the form for the newest nodes.
    package static func all(method: String, path: String) -> [PathForm] {
        let escaped: String? = EscapedPath.escape(path)
        let segments = path.prefix { $0 != "?" }.split(separator: "/", omittingEmptySubsequences: false)
        var forms: [PathForm] = [PathForm(path: escaped ?? path, probes: [])]
        if escaped != nil {
            let isOfActor: Bool = path.hasPrefix("/v2/actors/")
            forms.append(PathForm(path: path, probes: isOfActor ? actorProbes(for: segments) : generalProbes))
        }
        // The legacy form reads an unknown route as further parts of the key, unless the method is POST.
        let route: String = segments.dropFirst(5).joined(separator: "/")
        let hasLegacyRoute: Bool = method == "POST" || ["", "history", "database"].contains(route)
        if hasLegacyRoute, let legacy = ActorAddress.legacyPath(of: path) {
            let hasSeveralParts: Bool = segments[4].contains(",")
            forms.append(
                PathForm(path: legacy, probes: escaped != nil || hasSeveralParts ? generalProbes : []))
        }
        return forms
    }

    /// Returns a probe for each risk in an actor's path. An action's route rejects GET with status 405,
    /// whereas a changed path has too many key parts or another route.
    private static func actorProbes(for segments: [Substring]) -> [Probe] {
        let keyAndRoute = segments.dropFirst(4)
        var keys: [String] = keyAndRoute.filter(EscapedPath.isRemovable).map { String($0) }
        let text: String = keyAndRoute.joined(separator: "/")
        for escape in ["%2C", "%2F", "%5C", "%25", "%3F", "%23"] where text.contains(escape) {
            keys.append("a" + String(repeating: escape, count: ActorKey.partsMax) + "a")
        }
        return keys.map { Probe(path: "/v2/actors/\(segments[3])/\($0)/actions/a", status: 405) }
    }
}
