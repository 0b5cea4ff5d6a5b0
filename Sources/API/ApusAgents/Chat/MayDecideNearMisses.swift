import Apus
import ApusModels

/// Detects `mayDecide` methods of a ``ChatAgent`` that have the wrong signature. Do not use this protocol.
///
/// Each likely mistake is declared as a requirement, because an optimized build would otherwise remove the
/// unused method before it could be detected.
public protocol _MayDecideNearMisses {
    associatedtype _DecideMiss = NoAuthorization

    /// Matches a `mayDecide` without a result. Type inference cannot detect this mistake, so the chat calls
    /// the method and treats an error as a rejection.
    @_disfavoredOverload
    @_spi(NearMisses)
    func mayDecide(on: ToolUse, caller: RequestContext?) async throws
    @_spi(NearMisses)
    func mayDecide(on: ToolUse, caller: Caller?) async throws -> _DecideMiss
    @_spi(NearMisses)
    func mayDecide(on: ToolUse, caller: Caller) async throws -> _DecideMiss
    @_spi(NearMisses)
    func mayDecide(on: ToolUse, caller: RequestContext) async throws -> _DecideMiss
    @_spi(NearMisses)
    func mayDecide(on: ToolCall, caller: Caller?) async throws -> _DecideMiss
    @_spi(NearMisses)
    func mayDecide(on: ToolCall, caller: Caller) async throws -> _DecideMiss
    @_spi(NearMisses)
    func mayDecide(on: ToolCall, caller: RequestContext?) async throws -> _DecideMiss
    @_spi(NearMisses)
    func mayDecide(_: ToolUse, caller: RequestContext?) async throws -> _DecideMiss
    @_spi(NearMisses)
    func mayDecide(_: ToolUse, _: RequestContext?) async throws -> _DecideMiss
    @_spi(NearMisses)
    func mayDecide(use: ToolUse, caller: RequestContext?) async throws -> _DecideMiss
    @_spi(NearMisses)
    func mayDecide(on: ToolUse) async throws -> _DecideMiss
    @_spi(NearMisses)
    static func mayDecide(on: ToolUse, caller: RequestContext?) async throws -> _DecideMiss
}

/// Default implementations. They are generic over `_DecideMiss`, so they do not affect its inference.
extension _MayDecideNearMisses {
    @_disfavoredOverload
    public func mayDecide(on: ToolUse, caller: RequestContext?) {}
    public func mayDecide(on: ToolUse, caller: Caller?) throws -> _DecideMiss { throw PlaceholderError() }
    public func mayDecide(on: ToolUse, caller: Caller) throws -> _DecideMiss { throw PlaceholderError() }
    public func mayDecide(on: ToolUse, caller: RequestContext) throws -> _DecideMiss {
        throw PlaceholderError()
    }
    public func mayDecide(on: ToolCall, caller: Caller?) throws -> _DecideMiss { throw PlaceholderError() }
    public func mayDecide(on: ToolCall, caller: Caller) throws -> _DecideMiss { throw PlaceholderError() }
    public func mayDecide(on: ToolCall, caller: RequestContext?) throws -> _DecideMiss {
        throw PlaceholderError()
    }
    public func mayDecide(_: ToolUse, caller: RequestContext?) throws -> _DecideMiss {
        throw PlaceholderError()
    }
    public func mayDecide(_: ToolUse, _: RequestContext?) throws -> _DecideMiss { throw PlaceholderError() }
    public func mayDecide(use: ToolUse, caller: RequestContext?) throws -> _DecideMiss {
        throw PlaceholderError()
    }
    public func mayDecide(on: ToolUse) throws -> _DecideMiss { throw PlaceholderError() }
    public static func mayDecide(on: ToolUse, caller: RequestContext?) throws -> _DecideMiss {
        throw PlaceholderError()
    }
}

extension _MayDecideNearMisses {
    /// Calls the variant of `mayDecide` that returns `Void`, which rejects a caller by throwing.
    func requireDecision(on use: ToolUse, caller: RequestContext?) async throws {
        try await mayDecide(on: use, caller: caller) as Void
    }
}

extension ChatAgent {
    private var mayDecideMembers: [TypeMember] {
        TypeMember.all(of: self).filter { ["maydecide", "candecide"].contains($0.name.lowercased()) }
    }

    /// Whether the kind declares anything that resembles `mayDecide`, correctly or not.
    var attemptsMayDecide: Bool { _DecideMiss.self != NoAuthorization.self || !mayDecideMembers.isEmpty }

    /// An error for each method about approvals that certainly has a wrong signature.
    public var _ignoredGuards: [String] { guardWarnings(certain: true) }

    /// A warning for each such method that may be a helper of a correct one.
    public var _suspectedGuards: [String] { guardWarnings(certain: false) }

    private func guardWarnings(certain: Bool) -> [String] {
        var found: [String] = []
        if !mayDecideWarnings.isEmpty {
            let isIntended: Bool = mayDecideMembers.contains { $0.mentions(["ToolUse", "ToolCall"]) }
            let isCertain: Bool = isIntended && TypeMember.listsAllMethods(named: "mayDecide", of: self)
            if isCertain == certain { found += mayDecideWarnings }
        }
        if !approvalHookWarnings.isEmpty {
            let isCertain: Bool = TypeMember.listsAllMethods(named: "onApprovalRequest", of: self)
            if isCertain == certain { found += approvalHookWarnings }
        }
        return found
    }

    private var approvalHookWarnings: [String] {
        let similar = TypeMember.all(of: self).filter {
            $0.name.lowercased() == "onapprovalrequest" && $0.mentions(["ToolUse", "ToolCall"])
        }
        let isCorrect = similar.contains {
            $0.name == "onApprovalRequest" && !$0.isStatic && $0.shape == "(inout Turn, ToolUse) -> ()"
        }
        guard !similar.isEmpty, !isCorrect else { return [] }
        return [
            """
            `onApprovalRequest` has the wrong signature and would never be called; write `func \
            onApprovalRequest(_ turn: inout Turn<Self>, _ use: ToolUse) throws`
            """
        ]
    }

    /// A warning if the kind's only `mayDecide` has a wrong signature.
    var mayDecideWarnings: [String] {
        let isCorrect = mayDecideMembers.contains {
            $0.name == "mayDecide" && !$0.isStatic && $0.mentions(["RequestContext"])
                && $0.shape.replacing(" async", with: "") == "(on: ToolUse, caller: Optional) -> Bool"
        }
        guard attemptsMayDecide, !isCorrect else { return [] }
        return [
            """
            `mayDecide` has the wrong signature, so nobody can approve or deny a tool call; write `func \
            mayDecide(on use: ToolUse, caller: RequestContext?) -> Bool`, optionally with `async` or `throws`
            """
        ]
    }
}

private struct PlaceholderError: Error {}
