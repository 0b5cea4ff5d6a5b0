import ApusProtocol
import Testing

@Suite("Duplicate JSON members")
struct DuplicateMemberTests {
    private static let manyMembers = (0..<40).map { "\"k\($0)\":0" }.joined(separator: ",")

    @Test(
        "A member is a duplicate only within one object, however it is spelled",
        arguments: [
            (#"{"a":1,"b":2,"a" : 3}"#, true), (#"[{"x":{"a":1,"\u0061":2}}]"#, true),
            ("{\(manyMembers),\"k7\":1}", true), (#"{"a":{"b":1},"c":[{"b":1}],"a":0}"#, true),
            ("{\(manyMembers)}", false),
            (#"{"a":{"a":1},"b":[{"a":1},{"a":"a"}]}"#, false), (#"{"a":"\"a\":{","b":"}"}"#, false),
        ])
    func duplicatesAreDetectedPerObject(json: String, isDuplicate: Bool) {
        let bytes = Array(json.utf8)
        let error = DuplicateMembers.first(in: bytes.span)
        #expect((error != nil) == isDuplicate)
    }

    @Test("A duplicate in a request's input fails that request, not the connection")
    func duplicateFailsOnlyItsRequest() throws {
        let bytes = Array(
            #"{"type":"call","id":4,"kind":"k","key":["a"],"action":"x","input":{"n":1,"n":2}}"#.utf8)
        let error = try #require(throws: FrameError.self) { try ClientFrame.decode(bytes) }
        guard case .error(4, let refusal)? = ClientFrame.rejectionFrame(for: bytes, error) else {
            Issue.record("the connection would be closed")
            return
        }
        #expect(refusal.code == "validation_error")
    }
}
