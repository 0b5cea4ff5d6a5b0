import ApusBase
import ApusProtocol
import Testing

@Suite("Typed durations, sizes and numbers") struct QuantityTests {
    @Test(
        "A80: an ambiguous duration is rejected with the accepted form",
        arguments: [
            ("6M", "M is ambiguous"), ("6mo", "90s"), ("1y", "90s"),
            ("2 weeks", "90s"),
            ("1.5h", "90s"), ("5min", "90s"), ("500ms", "90s"), ("30", "90s"), ("-1h", "90s"),
            ("+1h", "90s"),
            ("1,5h", "90s"), ("1h30m", "90s"), ("infd", "90s"), ("٣d", "90s"), ("100001d", "100000d"),
            ("", "90s"),
        ])
    func ambiguousDurationIsRejected(text: String, hint: String) {
        let problem = #expect(throws: Quantity.Problem.self) { try Quantity.seconds(text) }
        #expect(problem?.description.contains(hint) == true, "\(problem as Any)")
        for name in ["older", "newer", "createdAfter", "createdBefore"] {
            var filter = ActorFilter()
            #expect(throws: ActorError.self) { try filter.set(name, to: text) }
        }
    }

    @Test("Generated text is rejected, or means its digits times its unit")
    func generatedTextIsNeverMisread() throws {
        let pieces = [
            "1", "0", "36", "99999999999999999999", ".", ",", " ", "-", "e", "x", "s", "m", "M", "H", "d",
        ]
        var random = SplitMix64(seed: 1)
        var accepted = 0
        for _ in 0..<3_000 {
            let text = (0...random.next() % 4).map { _ in pieces[Int(random.next() % 15)] }.joined()
            guard let seconds = try? Quantity.seconds(text) else { continue }
            let plain = text.filter { $0 != " " }
            let unit = try #require(["s": 1, "m": 60, "H": 3_600, "d": 86_400][plain.suffix(1)], "\(text)")
            #expect(Int(plain.dropLast()).map { $0 * unit } == Int(seconds), "\(text)")
            accepted += 1
        }
        #expect(accepted > 30)
    }

    @Test(
        "Numbers must be finite and decimal",
        arguments: ["inf", "nan", "1e999", "0x10", "1,000", "1_000", ""])
    func oddNumberIsRejected(text: String) {
        #expect(throws: Quantity.Problem.self) { try Quantity.number(text) }
        #expect(throws: Quantity.Problem.self) { try Quantity.secondsOrDuration(text) }
        #expect(throws: Quantity.Problem.self) { try Quantity.bytes(text) }
    }

    @Test("A count keeps its setting's unit, and a duration has its own")
    func countKeepsItsUnit() throws {
        let texts = ["0", "2", "30s", "5m", "2d"]
        #expect(try texts.map { try Quantity.countOrDuration($0) } == [0, 2, 30, 300, 172_800])
        #expect(
            try texts.map { try Quantity.countOrDuration($0, unitSeconds: 3_600) } == [
                0, 7_200, 30, 300, 172_800,
            ])
        for text in ["-1", "0.5", "6M", "", "\(Int.max)"] {
            #expect(throws: Quantity.Problem.self) { try Quantity.countOrDuration(text, unitSeconds: 3_600) }
        }
    }

    @Test("Usual spellings are accepted")
    func usualSpellingsAreAccepted() throws {
        #expect(try ["0.5", "5m", " 2 H\n"].map(Quantity.secondsOrDuration) == [0.5, 300, 7_200])
        #expect(
            try ["512m", "1.5 GiB", "4Gi", "10 GB"].map(Quantity.bytes) == [
                512 << 20, 3 << 29, 4 << 30, 10 << 30,
            ])
    }

    @Test("A filter's ages are described as dates")
    func cutoffsAreDates() throws {
        var filter = ActorFilter()
        _ = try filter.set("older", to: "2d")
        #expect(
            filter.cutoffs(now: 3 * 86_400_000_000) == ["status unchanged since 1970-01-02T00:00:00.000Z"])
    }
}
