import Apus
import Foundation

extension Duration {
    /// The length of a day in the email drip and the auction: `APUS_EXAMPLE_DAY_SECONDS`, or else 24 hours.
    static var exampleDay: Duration {
        let text: String = ProcessInfo.processInfo.environment["APUS_EXAMPLE_DAY_SECONDS"] ?? ""
        if let seconds = Double(text) { return .seconds(seconds) }
        return .seconds(ActorFilter.seconds(ofAge: text) ?? 86_400)
    }
}
