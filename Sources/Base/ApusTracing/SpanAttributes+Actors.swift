import ApusBase
import Tracing

extension SpanAttributes {
    /// Names the actor that a span belongs to.
    package mutating func setActor(_ actor: ActorAddress) {
        self["apus.kind"] = actor.kind.name
        self["apus.actor"] = actor.description
    }
}
