import ApusProtocol
import Testing

@Suite("Metrics in the Prometheus text format")
struct NodeMetricTests {
    @Test("Samples are grouped and escaped")
    func samplesAreGroupedAndEscaped() {
        let text = NodeMetric.prometheusText([
            NodeMetric("apus_actors", .gauge, "Actors,\nby kind.", 2, labels: ["kind": #"a"b\c"#]),
            NodeMetric("apus_steps_total", .counter, "Steps.", 1.5),
            NodeMetric("apus_actors", .gauge, "", 30_000_000_000, labels: ["kind": "b\n"]),
        ])
        #expect(
            text == #"""
                # HELP apus_actors Actors,\nby kind.
                # TYPE apus_actors gauge
                apus_actors{kind="a\"b\\c"} 2
                apus_actors{kind="b\n"} 30000000000
                # HELP apus_steps_total Steps.
                # TYPE apus_steps_total counter
                apus_steps_total 1.5

                """#)
    }

    @Test("A histogram has cumulative buckets with inclusive bounds")
    func aHistogramHasCumulativeBucketsWithInclusiveBounds() {
        var first = LatencyHistogram()
        var second = LatencyHistogram()
        for micros: UInt64 in [100, 101, 1_000_000] { first.observe(micros: micros) }
        second.observe(micros: 400_000_000)
        let text = NodeMetric.prometheusText(LatencyMetric.steps.metrics(["cart": first + second]))
        let lines = text.split(separator: "\n").map { $0.replacing("apus_step_duration_seconds", with: "s") }
        let expected: [Substring] = [
            "# TYPE s histogram", #"s_bucket{kind="cart",le="0.0001"} 1"#,
            #"s_bucket{kind="cart",le="0.00025"} 2"#, #"s_bucket{kind="cart",le="0.5"} 2"#,
            #"s_bucket{kind="cart",le="1"} 3"#, #"s_bucket{kind="cart",le="300"} 3"#,
            #"s_bucket{kind="cart",le="+Inf"} 4"#, #"s_sum{kind="cart"} 401.000201"#,
            #"s_count{kind="cart"} 4"#,
        ]
        #expect(lines.filter(expected.contains) == expected)
    }
}
