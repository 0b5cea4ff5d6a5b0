import Apus
import ApusProtocol
import Foundation

extension FuzzTarget {
    private static let dateLists: [String] = [
        #"[804589200E+000, "2026-07-01T09:00:00Z", -0.5E+000]"#, "[1782896400]", "[7E+000,7]", "[1e+20]",
    ]

    /// Checks that a client's list of dates is accepted only if it has no bare number.
    package static let datedInput: FuzzTarget = FuzzTarget(
        "DatedInput", corpus: dateLists.map { Array($0.utf8) }
    ) { bytes in
        guard (try? JSONScanner.validate(bytes.span)) != nil else { return nil }
        guard (try? PayloadCoding.decodeInput([Date].self, from: bytes)) != nil else { return nil }
        return DateMarker.numbers(in: bytes).others.isEmpty ? nil : "a bare number was read as a date"
    }
}
