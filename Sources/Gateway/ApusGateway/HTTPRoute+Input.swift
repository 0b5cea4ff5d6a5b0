import ApusBase
import ApusProtocol

extension HTTPRoute {
    /// Returns the names that an administrative change ignores in a request, or throws if it must not (A81).
    func ignoredNames(of command: String, body: Payload, query: Substring) throws(ActorError) -> [String] {
        var body: Payload = body
        // The body of a backup's step is its session ID.
        if case .backup = self, body.members == nil { body = .null }
        return try UnreadInput(of: command, reading: memberNames).ignoredNames(body: body, query: query)
    }

    /// The members of the body that an administrative route reads.
    package var memberNames: [String] {
        switch self {
        case .access(.create): AccessOperation.grantMembers
        case .limits(.override): LimitRule.memberNames
        case .cluster(.initialize): Self.members(of: ClusterRequest.Initialize.self)
        case .cluster(.join): Self.members(of: ClusterRequest.Join.self)
        case .cluster(.createToken): Self.members(of: ClusterRequest.CreateToken.self)
        case .cluster(.down): Self.members(of: ClusterRequest.Down.self)
        case .cluster(.promote): Self.members(of: ClusterRequest.Promote.self)
        case .cluster(.move): Self.members(of: ClusterRequest.Move.self)
        case .cluster(.drain): Self.members(of: ClusterRequest.Drain.self)
        case .cluster(.leave): Self.members(of: ClusterRequest.Leave.self)
        case .cluster(.settings): Self.members(of: ClusterRequest.Settings.self)
        default: []
        }
    }

    private static func members(of type: (some Codable).Type) -> [String] {
        guard case .object(let fields, _) = TypeProbe.shape(of: type) else { return [] }
        return fields.map(\.name)
    }
}
