import Apus
import ApusBase
import ApusProtocol

/// The counters of one shard's requests to language models.
struct ModelCounters: Sendable {
    var fallbacks: UInt64 = 0
    var toolOmissions: UInt64 = 0
    private var tokens: [CountedEvent.TokenClass: UInt64] = [:]
    private var failures: [CountedEvent.FailureClass: UInt64] = [:]

    subscript(type: CountedEvent.TokenClass) -> UInt64 {
        get { tokens[type] ?? 0 }
        set { tokens[type] = newValue }
    }

    subscript(cause: CountedEvent.FailureClass) -> UInt64 {
        get { failures[cause] ?? 0 }
        set { failures[cause] = newValue }
    }

    static func metrics(of total: CounterTotals) -> [NodeMetric] {
        func sum(_ counter: KeyPath<HostCounters, UInt64>) -> Double { Double(total[dynamicMember: counter]) }
        let tokens = CountedEvent.TokenClass.allCases.map { type in
            NodeMetric(
                "apus_model_tokens_total", .counter, "Tokens that model providers reported, by type.",
                sum(\.models[type]), labels: ["type": type.rawValue])
        }
        let failures = CountedEvent.FailureClass.allCases.map { cause in
            NodeMetric(
                "apus_model_errors_total", .counter, "Model requests that failed or were refused, by cause.",
                sum(\.models[cause]), labels: ["cause": cause.rawValue])
        }
        let fallbacks = NodeMetric(
            "apus_model_fallbacks_total", .counter, "Requests to fallback models.", sum(\.models.fallbacks))
        let omissions = NodeMetric(
            "apus_agent_tool_omissions_total", .counter,
            "Times that an agent continued without a rejected tool or an unavailable tool set.",
            sum(\.models.toolOmissions))
        return tokens + failures + [fallbacks, omissions]
    }
}
