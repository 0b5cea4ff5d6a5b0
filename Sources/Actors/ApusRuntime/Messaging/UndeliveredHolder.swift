import Apus
import ApusActorCore
import ApusBase

/// A built-in actor that keeps the undelivered messages of senders that no longer exist.
///
/// It has the key of those senders, so that the key restrictions of tokens still apply.
package struct UndeliveredHolder: DurableActor {
    package static let kindName: String = "apus-undelivered"
    static let definition: any ActorKindDefinition = RegistryReader.kind(UndeliveredHolder(), named: kindName)

    /// Readdresses a returned message to the holder for its original sender.
    static func redirect(_ message: ActorMessage) -> ActorMessage {
        guard let kind = try? ActorKind(kindName) else { preconditionFailure("the kind's name is valid") }
        var redirected: ActorMessage = message
        redirected.target.kind = kind
        return redirected
    }
}

extension ActorKind {
    var isUndeliveredHolder: Bool { name == UndeliveredHolder.kindName }
}

extension ActorMessage {
    /// Whether this is a returned message for an `UndeliveredHolder`, which ignores `actorID`.
    var isReturnedToHolder: Bool {
        guard case .returned = content else { return false }
        return target.kind.isUndeliveredHolder
    }
}
