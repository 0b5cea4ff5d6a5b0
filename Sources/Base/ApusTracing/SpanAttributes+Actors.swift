import ApusBase
import Tracing

extension SpanAttributes {
    /// Sets the attributes that identify the span's actor.
    package mutating func setActor(_ actor: ActorAddress) {
        self["apus.kind"] = actor.kind.name
        self["apus.actor"] = actor.description
    }
}
