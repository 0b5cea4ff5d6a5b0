import Apus
import ApusWorkflowCore
import Foundation
import Testing

@Suite struct ErrorDescriptionTests {
    private enum CardError: LocalizedError {
        case declined, unknown

        var errorDescription: String? { self == .declined ? "The card has expired." : nil }
    }

    @Test("A stored failure keeps the description of a localized error")
    func storedFailureKeepsLocalizedDescription() {
        #expect(FailureRecord(describing: CardError.declined).message == "declined: The card has expired.")
        #expect(FailureRecord(describing: CardError.unknown).message == "unknown")
    }
}
