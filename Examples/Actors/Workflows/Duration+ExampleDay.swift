import Foundation

extension Duration {
    /// The length of a day in the email drip and the auction: `APUS_EXAMPLE_DAY_SECONDS`, or else 24 hours.
    static var exampleDay: Duration {
        let seconds = ProcessInfo.processInfo.environment["APUS_EXAMPLE_DAY_SECONDS"].flatMap(Double.init)
        return .seconds(seconds ?? 86_400)
    }
}
