import ApusBase
import Foundation
import Testing

@Suite("Time zones")
struct ZoneTests {
    /// A TZif version 2 file without its footer. The zone changes from UTC+1 to UTC+2 at Unix time 256.
    private static let golden: [UInt8] = {
        let magic = Array("TZif2".utf8) + [UInt8](repeating: 0, count: 27)
        let empty: [UInt8] = [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0]
        let block: [UInt8] = [
            0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 1, 0, 1,
            0, 0, 0x0E, 0x10, 0, 0, 0, 0, 0x1C, 0x20, 1, 0, 0,
        ]
        return magic + empty + magic + block
    }()

    private static func file(footer: String) -> [UInt8] { golden + Array("\n\(footer)\n".utf8) }

    private func seconds(_ text: String) throws -> Int {
        Int(try Date(text + ":00Z", strategy: .iso8601).timeIntervalSince1970)
    }

    @Test("A zone file gives the offsets before and after its transitions")
    func offsetsFollowTransitions() throws {
        let zone = try ZoneFile.decode(Self.file(footer: ""))
        #expect([-1, 255, 256, 1 << 40].map(zone.offset) == [3600, 3600, 7200, 7200])
        #expect([0, 255, 256].map(zone.transition) == [256, 256, nil])
    }

    @Test(
        "The footer rule applies after the last transition",
        arguments: [
            ("CET-1CEST,M3.5.0,M10.5.0/3", ["2040-03-25T01:00", "2040-10-28T01:00"], [7200, 3600]),
            // The southern hemisphere, with half an hour of daylight saving.
            (
                "<+1030>-10:30<+11>-11,M10.1.0,M4.1.0", ["2040-03-31T15:00", "2040-10-06T15:30"],
                [37_800, 39_600]
            ),
            // Ireland's standard time is its summer time.
            ("IST-1GMT0,M10.5.0,M3.5.0/1", ["2040-03-25T01:00", "2040-10-28T01:00"], [3600, 0]),
            ("<-02>2<-01>,M3.5.0/-1,M10.5.0/0", ["2040-03-25T01:00", "2040-10-28T01:00"], [-3600, -7200]),
            ("IST-2IDT,M3.4.4/26,M10.5.0", ["2040-03-23T00:00", "2040-10-27T23:00"], [10_800, 7200]),
            // 2040 is a leap year: J60 is 1 March, and day 59 is 29 February.
            ("AAA0BBB,59/0,J60/1", ["2040-02-29T00:00", "2040-03-01T00:00"], [3600, 0]),
            ("EST5EDT,0/0,J365/25", ["2040-01-01T05:00", "2041-01-01T05:00"], [-14_400, -14_400]),
        ])
    func footerDefinesTransitions(_ footer: String, _ transitions: [String], _ offsets: [Int]) throws {
        let zone = try ZoneFile.decode(Self.file(footer: footer))
        var time = try seconds("2040-01-01T00:00")
        for (transition, offset) in zip(transitions, offsets) {
            time = try #require(zone.transition(after: time))
            #expect(try time == seconds(transition))
            #expect(zone.offset(at: time) == offset)
        }
    }

    @Test("A truncated file or a malformed footer is rejected")
    func malformedFilesAreRejected() {
        let whole = Self.file(footer: "CET-1")
        let footers = ["CET", "CET-1CEST", "CET-1CEST,M13.1.0,M1.1.0", "<CET-1", "CET-25"].map(Self.file)
        for bytes in whole.indices.map({ Array(whole[..<$0]) }) + footers {
            #expect(throws: WireError.self) { try ZoneFile.decode(bytes) }
        }
    }

    @Test(
        "The system's zone files agree with Foundation from 2001 to 2023",
        arguments: [
            "Europe/Berlin", "america/new_york", "Australia/Lord_Howe", "Pacific/Apia", "Asia/Kolkata",
        ])
    func systemFilesAgreeWithFoundation(_ name: String) throws {
        let zone = try #require(ZoneDatabase.system.rules(for: name) as? ZoneFile)
        let reference = try #require(FoundationZone(name))
        let times = stride(from: 1_000_000_000, to: 1_700_000_000, by: 400_003)
        #expect(times.allSatisfy { zone.offset(at: $0) == reference.offset(at: $0) })
    }

    @Test("UTC offsets are accepted in their usual spellings, and impossible ones are rejected")
    func parsesUTCOffsets() {
        for name in ["+02:00", "+0200", "+02", "UTC+2", "gmt+2:00"] {
            #expect(FixedOffset(name)?.seconds == 7200)
        }
        for name in ["-03:30", "UTC\u{2212}0330", "GMT-330"] {
            #expect(FixedOffset(name)?.seconds == -12_600)
        }
        for name in ["+", "2", "+19", "+02:60", "+02:0", "+02:00:00", "UTC+", "+12345", "UTCZ"] {
            #expect(FixedOffset(name) == nil, "\(name)")
        }
    }

    @Test(
        "A changed file takes effect at reload, a damaged one does not, and names stay inside the directory")
    func reloadAppliesOnlyValidFiles() throws {
        let root = URL.temporaryDirectory.appending(path: "apus-zones-\(UUID())")
        let file = root.appending(path: "zones/Test/Town")
        try FileManager.default.createDirectory(
            at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: root) }
        for url in [file, root.appending(path: "Outside"), root.appending(path: "zones/localtime")] {
            try Data(Self.file(footer: "AAA-2")).write(to: url)
        }
        let database = ZoneDatabase(directories: [root.appending(path: "zones").path])
        func hours() -> Int? { database.rules(for: "test/TOWN").map { $0.offset(at: 1_000) / 3600 } }
        #expect(hours() == 2)
        try Data("# links\nL Test/Town Old/Name\n".utf8).write(to: root.appending(path: "zones/tzdata.zi"))
        #expect(database.rules(for: "old/name")?.offset(at: 1_000) == 7_200)
        for name in ["../Outside", "Test", "Test/Town/", "/Test/Town", "localtime", ""] {
            #expect(!(database.rules(for: name) is ZoneFile), "\(name)")
        }
        let generation = database.generation
        database.reload()
        #expect(database.generation == generation)
        try Data(Self.file(footer: "AAA-3")).write(to: file)
        #expect(hours() == 2)
        database.reload()
        #expect(hours() == 3 && database.generation > generation)
        try Data("TZif".utf8).write(to: file)
        database.reload()
        #expect(hours() == 3)
    }

    @Test("No prefix of an offset makes the lookup trap", arguments: ["UTC+05:30", "GMT-5.30", "GMT+0530"])
    func incompleteOffsetsDoNotTrap(_ name: String) {
        let found = (1...name.count).filter { ZoneDatabase.system.rules(for: String(name.prefix($0))) != nil }
        #expect(found.contains(name.count) && !found.contains(4))
    }
}
