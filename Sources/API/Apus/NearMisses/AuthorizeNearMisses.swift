import ApusProtocol

/// Detects methods that resemble ``DurableActor``'s `authorize`. Do not use this protocol.
///
/// Swift accepts a method with a slightly wrong signature without a warning, and an optimized build removes
/// it, so the kind would silently allow every request. Each likely mistake is therefore a requirement here.
/// If a kind implements one, the compiler infers an associated type from it, and the node refuses to start.
/// `@_spi` keeps these methods out of code completion.
public protocol _AuthorizeNearMisses {
    associatedtype _AuthorizeMiss = NoAuthorization
    associatedtype _AuthorizeExtra = NoAuthorization
    associatedtype _MutatingAuthorizeOutput = NoAuthorization

    /// Errors about wrongly declared access checks in protocols that refine ``DurableActor``.
    var _ignoredGuards: [String] { get }
    /// Warnings about such checks, for a build in which a correct declaration can be invisible.
    var _suspectedGuards: [String] { get }

    /// Detects a `mutating` variant. A correct `authorize` also satisfies this requirement.
    mutating func authorize(_: Caller, _: AccessRequest) async throws -> _MutatingAuthorizeOutput

    @_spi(NearMisses)
    func authorize(caller: Caller, request: AccessRequest) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    func authorize(_: Caller, request: AccessRequest) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    func authorize(caller: Caller, _: AccessRequest) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    func authorize(_: Caller, for _: AccessRequest) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    func authorize(_: Caller, to _: AccessRequest) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    func authorize(_: AccessRequest, _: Caller) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    func authorize(request: AccessRequest, caller: Caller) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    func authorize(_: Caller?, _: AccessRequest) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    func authorize(_: Caller, _: String) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    func authorize(_: Caller) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    func authorize(caller: Caller) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    func authorize(_: AccessRequest) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    func authorize(request: AccessRequest) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    func authorize(_: Caller, _: AccessRequest, _: _AuthorizeExtra) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    func authorize(_: Caller, _: AccessRequest, state: _AuthorizeExtra) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    func authorise(_: Caller, _: AccessRequest) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    func onAuthorize(_: Caller, _: AccessRequest) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    static func authorize(_: Caller, _: AccessRequest) async throws -> _AuthorizeMiss
    @_spi(NearMisses)
    static func authorize(caller: Caller, request: AccessRequest) async throws -> _AuthorizeMiss
}

/// Default implementations. They are generic over `_AuthorizeMiss`, so they do not affect its inference.
extension _AuthorizeNearMisses {
    public var _ignoredGuards: [String] { [] }
    public var _suspectedGuards: [String] { [] }
    public func authorize(caller: Caller, request: AccessRequest) async throws -> _AuthorizeMiss {
        throw PlaceholderError()
    }
    public func authorize(_: Caller, request: AccessRequest) async throws -> _AuthorizeMiss {
        throw PlaceholderError()
    }
    public func authorize(caller: Caller, _: AccessRequest) async throws -> _AuthorizeMiss {
        throw PlaceholderError()
    }
    public func authorize(_: Caller, for _: AccessRequest) async throws -> _AuthorizeMiss {
        throw PlaceholderError()
    }
    public func authorize(_: Caller, to _: AccessRequest) async throws -> _AuthorizeMiss {
        throw PlaceholderError()
    }
    public func authorize(_: AccessRequest, _: Caller) async throws -> _AuthorizeMiss {
        throw PlaceholderError()
    }
    public func authorize(request: AccessRequest, caller: Caller) async throws -> _AuthorizeMiss {
        throw PlaceholderError()
    }
    public func authorize(_: Caller?, _: AccessRequest) async throws -> _AuthorizeMiss {
        throw PlaceholderError()
    }
    public func authorize(_: Caller, _: String) async throws -> _AuthorizeMiss { throw PlaceholderError() }
    public func authorize(_: Caller) async throws -> _AuthorizeMiss { throw PlaceholderError() }
    public func authorize(caller: Caller) async throws -> _AuthorizeMiss { throw PlaceholderError() }
    public func authorize(_: AccessRequest) async throws -> _AuthorizeMiss { throw PlaceholderError() }
    public func authorize(request: AccessRequest) async throws -> _AuthorizeMiss { throw PlaceholderError() }
    public func authorize(_: Caller, _: AccessRequest, _: _AuthorizeExtra) async throws -> _AuthorizeMiss {
        throw PlaceholderError()
    }
    public func authorize(_: Caller, _: AccessRequest, state: _AuthorizeExtra) async throws -> _AuthorizeMiss
    { throw PlaceholderError() }
    public func authorise(_: Caller, _: AccessRequest) async throws -> _AuthorizeMiss {
        throw PlaceholderError()
    }
    public func onAuthorize(_: Caller, _: AccessRequest) async throws -> _AuthorizeMiss {
        throw PlaceholderError()
    }
    public static func authorize(_: Caller, _: AccessRequest) async throws -> _AuthorizeMiss {
        throw PlaceholderError()
    }
    public static func authorize(caller: Caller, request: AccessRequest) async throws -> _AuthorizeMiss {
        throw PlaceholderError()
    }
}

extension DurableActor {
    @_documentation(visibility: internal)
    public func authorize(_: inout Turn<Self>, _: Caller, _: AccessRequest) async throws -> _TurnAuthorizeMiss
    { throw PlaceholderError() }
    @_documentation(visibility: internal)
    public func authorize(
        _: inout Turn<Self>, caller: Caller, request: AccessRequest
    ) async throws -> _TurnAuthorizeMiss { throw PlaceholderError() }
}

private struct PlaceholderError: Error {}
