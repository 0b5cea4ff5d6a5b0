import Apus
import ApusWorkflowCore
import Foundation
import Testing

@Suite struct ErrorDescriptionTests {
    private enum CardError: LocalizedError {
        case declined, unknown

        var errorDescription: String? { self == .declined ? "The card has expired." : nil }
    }

    @Test("A failure's message is the error as Swift prints it, because workflows compare it")
    func messageIsPrintedError() {
        #expect(FailureRecord(describing: CardError.declined).message == "declined")
        #expect(FailureRecord(describing: CardError.unknown).message == "unknown")
    }
}
