import Apus
import ApusProtocol

extension ActorAction {
    /// Declares an action that only the server implements, for generated types.
    public static func remote(name: String) -> Self {
        Self(name: name) { (_: inout Turn<Definition>, _: Input) throws -> Output in throw RemoteOnlyError() }
    }
}

extension ActorStreamAction {
    /// Declares a streaming action that only the server implements, for generated types.
    public static func remote(name: String) -> Self {
        Self(name: name) { _, _, _ in throw RemoteOnlyError() }
    }
}

/// The error that a generated kind throws if a node runs it.
public struct RemoteOnlyError: Error, CustomStringConvertible {
    /// Creates the error.
    public init() {}

    public var description: String {
        "generated client types cannot run on a node; register the original kind"
    }
}
