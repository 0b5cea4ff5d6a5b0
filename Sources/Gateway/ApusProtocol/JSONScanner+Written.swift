/// A fast check of encoder output for `NaN` and excessive nesting, either of which would make the enclosing
/// document or frame undecodable.
extension JSONScanner {
    /// The maximum nesting depth of an actor's values. It leaves room within `depthMax` for the enclosing
    /// document.
    package static let valueDepthMax = 60

    /// Throws if encoder output is nested deeper than `levels` or contains `NaN`, which Foundation writes for
    /// `Decimal.nan`. This is much faster than `validate`, because it checks no other syntax.
    package static func check(written bytes: borrowing Span<UInt8>, levels: Int) throws(JSONError) {
        var depth = 0
        var index = 0
        let end = bytes.count
        while index < end {
            let byte = bytes[index]
            if byte == UInt8(ascii: "\"") {
                index = closingQuote(from: index, bytes)
            } else if byte > UInt8(ascii: "9") {
                switch byte {
                case UInt8(ascii: "["), UInt8(ascii: "{"):
                    depth += 1
                    guard depth <= levels else { throw JSONError(reason: .tooDeep, offset: index) }
                case UInt8(ascii: "]"), UInt8(ascii: "}"): depth -= 1
                case UInt8(ascii: "N"): throw JSONError(reason: .syntax, offset: index)
                default: break
                }
            }
            index += 1
        }
    }
}
