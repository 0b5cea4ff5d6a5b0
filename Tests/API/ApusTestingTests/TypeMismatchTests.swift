import Apus
import ApusProtocol
import Foundation
import Testing

@Suite("Type mismatches")
struct TypeMismatchTests {
    private enum Size: String, Codable { case small }

    private struct Input: Codable {
        var count: Int
        var size: Size?
        var due: Date?
    }

    @Test(
        "A type mismatch is distinguished from invalid content, whatever text the value contains",
        arguments: [
            ("{}", true), (#"{"count":"cannot be decoded"}"#, true), (#"{"count":1,"size":"huge"}"#, true),
            (#"{"count":1,"due":"soon"}"#, false),
            (#"{"count":1,"due":"decoded: Cannot initialize"}"#, false),
        ])
    func mismatchIgnoresText(json: String, isMismatch: Bool) {
        let error = #expect(throws: ActorError.self) {
            try PayloadCoding.decodeInput(Input.self, from: Array(json.utf8))
        }
        #expect(error?.typedCode == .validationFailed)
        #expect(error?.isTypeMismatch == isMismatch)
    }
}
