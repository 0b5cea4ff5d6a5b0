import AccessCore

/// The `authorize` of a kind, without its types.
package typealias AuthorizeRule = @Sendable (Caller, AccessRequest) throws -> Bool

extension KindDefinition {
    var authorize: AuthorizeRule? {
        guard Definition.AuthorizeOutput.self != NoAuthorization.self else { return nil }
        return { [definition] caller, request in
            let output = try definition.authorize(caller, request)
            return Definition.AuthorizeOutput.self == Void.self || output as? Bool == true
        }
    }

    /// A sentence if the kind has an `authorize` that Swift does not take for the requirement.
    var authorizeSlips: [String] {
        guard authorize == nil, UncalledMethods.exists("authorize", in: Definition.self) else { return [] }
        return [
            """
            \(name): `authorize` has the wrong signature and would never be called; write `func \
            authorize(_ caller: Caller, _ request: AccessRequest) throws -> Bool`
            """
        ]
    }
}
