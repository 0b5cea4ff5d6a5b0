import ApusProtocol
import Testing

@Suite("Applying change events") struct KnownActorTests {
    @Test("Entries replace older ones, and those that are not retained are forgotten")
    func newerEntriesReplaceOlderOnes() throws {
        var actor = ActorMirror()
        try actor.applyChange(
            Payload(
                #"{"actor":{"a":1},"entries":[{"sequence":1},{"sequence":2,"x":1},{"sequence":5}],"#
                    + #""retained":[[1,2],[5,5]],"at":"1","more":true}"#))
        #expect(actor.isPartial && actor.document?.text == #"{"a":1}"#)
        try actor.applyChange(
            Payload(#"{"actor":{"a":2},"entries":[{"sequence":2,"x":2}],"retained":[[2,5]],"at":"2"}"#))
        #expect(!actor.isPartial && actor.document?.text == #"{"a":2}"#)
        #expect(actor.history.map(\.text) == [#"{"sequence":2,"x":2}"#, #"{"sequence":5}"#])
        try actor.applyChange(Payload(#"{"actor":null,"entries":[],"retained":[],"at":"3"}"#))
        #expect(actor == ActorMirror())
    }

    @Test(
        "A malformed event changes nothing",
        arguments: [
            "", "{}", "[]", #"{"actor":null,"entries":[]}"#, #"{"actor":null,"entries":[1],"retained":[]}"#,
            #"{"actor":null,"entries":[{}],"retained":[]}"#, #"{"actor":null,"entries":[],"retained":[[2]]}"#,
            #"{"actor":null,"entries":[],"retained":[[2,1]]}"#, #"{"actor":null,"entries":{},"retained":[]}"#,
        ])
    func malformedEventChangesNothing(_ text: String) throws {
        var actor = ActorMirror()
        try actor.applyChange(Payload(#"{"actor":1,"entries":[{"sequence":1}],"retained":[[1,1]]}"#))
        let before = actor
        #expect(throws: JSONError.self) { try actor.applyChange(Payload(text)) }
        #expect(actor == before)
    }
}
