import Apus
import ApusWorkflowCore

/// Compares and quotes the JSON values of two executions of a run.
enum AuditedJSON {
    /// Compares JSON values. Ignores the order of array elements, because equal sets can encode differently.
    static func same(_ one: [UInt8], _ other: [UInt8]) -> Bool {
        one == other || FanOutItems([one]).order(of: [other], hasSets: { _ in true }) != nil
    }

    /// Also compares the decoded values, as for the input of a step.
    static func same(_ recorded: [UInt8], _ computed: TypedJSON, _ host: any RunHost) -> Bool {
        if same(recorded, computed.json) { return true }
        return host.runUserCode(.value) { (try? computed.matches(recorded)) == true }
    }

    /// Quotes a JSON value for a message. A long one is cut around its first difference from `other`.
    static func excerpt(_ json: [UInt8], differingFrom other: [UInt8] = []) -> String {
        let bytesMax: Int = 200
        guard json.count > bytesMax else { return String(decoding: json, as: UTF8.self) }
        let start: Int = max(0, zip(json, other).prefix { $0 == $1 }.count - bytesMax / 2)
        let text = String(decoding: json.dropFirst(start).prefix(bytesMax), as: UTF8.self)
        return (start > 0 ? "…" : "") + text + (start + bytesMax < json.count ? "…" : "")
    }
}
