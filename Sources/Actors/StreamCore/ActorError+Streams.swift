import ClientProtocol

extension ActorError {
    package static func streamExpired(_ name: String) -> ActorError {
        ActorError(
            "expired", "stream \"\(name)\" no longer retains the requested events", group: "stream",
            metadata: ["reason": "retention"])
    }

    package static func unknownOffset(in name: String) -> ActorError {
        ActorError(
            "expired",
            "the offset does not belong to stream \"\(name)\"; the stream was deleted, restored or replaced",
            group: "stream", metadata: ["reason": "unknown_offset"])
    }

    package static func streamNotFound(_ name: String) -> ActorError {
        ActorError("not_found", "stream \"\(name)\" does not exist", group: "stream")
    }

    static func streamEnded(_ name: String) -> ActorError {
        ActorError(
            "ended", "stream \"\(name)\" has ended; use another name, or call `turn.open` first",
            group: "stream")
    }
}
