import ClientProtocol
import Testing

@Suite("Measurements in Prometheus' text format")
struct NodeFigureTests {
    @Test func oneNameStandsTogetherAndTextStaysText() {
        let text = NodeFigure.text([
            NodeFigure("apus_actors", .gauge, "Actors,\nby kind.", 2, labels: ["kind": #"a"b\c"#]),
            NodeFigure("apus_steps_total", .counter, "Steps.", 1.5),
            NodeFigure("apus_actors", .gauge, "", 30_000_000_000, labels: ["kind": "b\n"]),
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
}
