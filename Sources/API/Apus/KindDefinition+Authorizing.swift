import ApusProtocol

/// A kind's type-erased `authorize` method.
package enum AuthorizeRule: Sendable {
    case synchronous(@Sendable (Caller, AccessRequest) throws -> Bool)
    case asynchronous(@Sendable (Caller, AccessRequest) async throws -> Bool)
}

extension DurableActor where AuthorizeSearchOutput == NoAuthorization {
    /// The default implementation, which marks the kind as having no hook for searches.
    public func authorizeSearch(_ caller: Caller) async throws -> NoAuthorization {
        NoAuthorization(marking: ())
    }
}

extension KindDefinition {
    var authorizeSearch: (@Sendable (Caller) async throws -> SearchPermission)? {
        guard Definition.AuthorizeSearchOutput.self != NoAuthorization.self else { return nil }
        return { [definition] caller in
            let output: Definition.AuthorizeSearchOutput = try await definition.authorizeSearch(caller)
            return output as? SearchPermission ?? .denied
        }
    }

    private var hasInvalidSearchHook: Bool {
        let output: Any.Type = Definition.AuthorizeSearchOutput.self
        guard output == NoAuthorization.self else {
            return output != SearchPermission.self && output != SearchPermission?.self
        }
        return TypeMember.all(of: definition).contains {
            $0.name.lowercased().hasPrefix("authori") && $0.mentions(["SearchPermission"])
        }
    }

    var authorizeSearchMiss: NearMiss? {
        guard hasInvalidSearchHook else { return nil }
        return NearMiss(
            """
            \(name): `authorizeSearch` has the wrong signature; write `func authorizeSearch(_ caller: \
            Caller) -> SearchPermission`
            """, isCertain: true)
    }

    var authorizeRule: AuthorizeRule? {
        if Definition.AuthorizeOutput.self != NoAuthorization.self {
            return .synchronous { [definition, storedNames] in
                Self.allows(
                    try definition.authorize($0, storedNames.withCurrentNames($1))
                        as Definition.AuthorizeOutput)
            }
        }
        guard Definition.AsyncAuthorizeOutput.self != NoAuthorization.self else { return nil }
        return .asynchronous { [definition, storedNames] in
            Self.allows(
                try await definition.authorize($0, storedNames.withCurrentNames($1))
                    as Definition.AsyncAuthorizeOutput)
        }
    }

    private static func allows<Output>(_ output: Output) -> Bool {
        Output.self == Void.self || output as? Bool == true
    }

    /// An `authorize` method that is not a valid hook, and that `InvalidAuthorize` has let pass, because
    /// a method without `Caller` or `AccessRequest` parameters may have an unrelated purpose.
    var authorizeMiss: NearMiss? {
        let exists = TypeMember.all(of: definition).contains { $0.name == "authorize" && $0.isMethod }
        guard authorizeRule == nil, exists else { return nil }
        return NearMiss(InvalidAuthorize(kind: name).description, isCertain: false)
    }
}

/// The error for an `authorize` method with a wrong signature, which would leave the kind unprotected.
package struct InvalidAuthorize: Error, Hashable, CustomStringConvertible {
    let kind: String

    package var description: String {
        """
        \(kind): `authorize` has the wrong signature and would never be called; write `func \
        authorize(_ caller: Caller, _ request: AccessRequest) throws -> Bool`, with or without `async`
        """
    }

    static func check<Definition: DurableActor>(_ definition: Definition, kind: String) throws(Self) {
        let output = Definition.AsyncAuthorizeOutput.self
        let isValidSignature =
            if output != NoAuthorization.self {
                ([Bool.self, Bool?.self, Void.self, Never.self] as [Any.Type]).contains { $0 == output }
            } else {
                Definition._AuthorizeMiss.self == NoAuthorization.self
                    && Definition._TurnAuthorizeMiss.self == NoAuthorization.self
                    && Definition._MutatingAuthorizeOutput.self == NoAuthorization.self
                    && !TypeMember.all(of: definition).contains(where: resemblesAuthorize)
            }
        guard isValidSignature else { throw Self(kind: kind) }
    }

    /// Whether a member has a name similar to `authorize`, and uses an access-control type such as `Caller`.
    private static func resemblesAuthorize(_ member: TypeMember) -> Bool {
        ["authorize", "authorise", "onauthorize"].contains(member.name.lowercased())
            && member.mentions(["Caller", "AccessRequest", "AccessScopes", "Claims", "RequestContext"])
    }
}
