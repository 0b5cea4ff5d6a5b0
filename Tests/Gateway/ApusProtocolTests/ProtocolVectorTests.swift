import ApusBase
import ApusProtocol
import Foundation
import Testing

/// Returns the test vectors from the blocks of `docs/reference/protocol.md` that are tagged with `name`.
func vectors(_ name: String) throws -> [String] {
    let root = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        .deletingLastPathComponent().deletingLastPathComponent()
    let text = try String(contentsOf: root.appending(path: "docs/reference/protocol.md"), encoding: .utf8)
    let lines = text.split(separator: "\n", omittingEmptySubsequences: false)
    let start = try #require(lines.firstIndex(of: "```vectors \(name)"[...]), "no block \(name)")
    return lines[(start + 1)...].prefix { $0 != "```" }.map(String.init)
}

@Suite("Protocol vectors") struct ProtocolVectorTests {
    @Test("A61: the documented client frames round-trip exactly")
    func clientFramesRoundTrip() throws {
        for line in try vectors("client") {
            let frame = try ClientFrame.decode(Array(line.utf8))
            var bytes: [UInt8] = []
            frame.encode(into: &bytes)
            #expect(String(decoding: bytes, as: UTF8.self) == line)
        }
    }

    @Test("A61: the documented server frames round-trip exactly")
    func serverFramesRoundTrip() throws {
        for line in try vectors("server") {
            let frame = try ServerFrame.decode(Array(line.utf8))
            var bytes: [UInt8] = []
            frame.encode(into: &bytes)
            #expect(String(decoding: bytes, as: UTF8.self) == line)
        }
    }

    @Test("A60: the documented map round-trips exactly, and a truncated map throws")
    func mapRoundTrips() throws {
        for line in try vectors("map") {
            let map = try RoutingMap.decode(Payload(line))
            #expect(map.encoded().text == line)
            let whole = Array(line.utf8)
            for count in 0..<whole.count {
                let cut = Payload(Array(whole.prefix(count)))
                #expect(throws: FrameError.self) { try RoutingMap.decode(cut) }
            }
        }
    }

    @Test(
        "A60: an invalid map throws a typed error",
        arguments: [
            (#""node":1"#, #""node":0"#), (#""partitions":4"#, #""partitions":5"#),
            (#""partitions":4"#, #""partitions":2"#), ("000001\"", "00000g\""), ("000001\"", "00001\""),
            ("[0,3,7,1]", "[0,3,7]"), ("[0,3,7,1]", #"[0,3,"7",1]"#), ("[0,3,7,1]", "[4,3,7,1]"),
            ("[0,3,7,1]", "{}"), (#"[1,"10.0.0.1:7420"]"#, #"[0,"a:1"]"#), (#""version":17,"#, ""),
        ])
    func invalidMapThrows(_ change: (String, String)) throws {
        let line = try vectors("map")[0]
        #expect(line.contains(change.0))
        let changed = Payload(line.replacingOccurrences(of: change.0, with: change.1))
        #expect(throws: FrameError.self) { try RoutingMap.decode(changed) }
    }

    @Test("A61: other spellings of a frame are understood as documented")
    func alternativeSpellingsAreAccepted() throws {
        let lines = try vectors("accepted")
        for pair in stride(from: 0, to: lines.count, by: 2) {
            let frame = try ClientFrame.decode(Array(lines[pair].utf8))
            #expect(frame == (try ClientFrame.decode(Array(lines[pair + 1].utf8))))
        }
    }

    @Test("A71: the documented invalid frames throw typed errors")
    func invalidFramesThrow() throws {
        for line in try vectors("refused") {
            #expect(throws: FrameError.self, "\(line)") { try ClientFrame.decode(Array(line.utf8)) }
        }
    }

    @Test("A71: truncated or corrupted frames never trap a decoder")
    func corruptFramesNeverTrap() throws {
        for line in try vectors("client") + vectors("server") {
            let whole = Array(line.utf8)
            for count in 0..<whole.count {
                #expect(throws: FrameError.self) { try ClientFrame.decode(Array(whole.prefix(count))) }
                var changed = whole
                for byte in [0x00, 0x22, 0x5C, 0x7B, 0xC3, 0xFF] as [UInt8] {
                    changed[count] = byte
                    _ = try? ClientFrame.decode(changed)
                    _ = try? ServerFrame.decode(changed)
                }
            }
        }
    }
}
