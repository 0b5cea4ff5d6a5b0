import ApusActorCore
import ApusBase
import ApusProtocol
import Testing

struct DeliveryTests {
    /// Clients read at random speeds and resume at random, while connections, tags and presence change.
    @Test(
        "Every client gets its events once and the final presence",
        arguments: 1...20 as ClosedRange<UInt64>)
    func everyClientGetsItsEventsOnceAndTheFinalPresence(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        var room = Room()
        func pick(_ count: Int) -> Int { Int(random.next() % UInt64(count)) }
        // The reference model stores each client's tag, presence, presence update time and expected events.
        var guests: [(client: RoomClient, tag: String, mood: String, setAt: Int, expected: [String])] = []
        for step in 1...150 {
            let index = pick(max(1, guests.count))
            let name = "n\(pick(3))"
            switch guests.isEmpty ? 0 : pick(9) {
            case 0: guests.append((RoomClient(try room.join(name), in: room), "", "0", step, []))
            case 1:
                let record = guests.remove(at: index).client.record
                room.runTurn { $0.end(record.id, .left) }
                room.runTurn { $0.remove(record) }
            case 2:
                var record = try #require(room.table[guests[index].client.record.key])
                record.tags = [name]
                record.presence = Array("\(step)".utf8)
                try room.runTurn { try $0.update(record) }
                guests[index].tag = name
                guests[index].mood = "\(step)"
                guests[index].setAt = step
            case 3, 4, 5:
                let choice = pick(3)
                let audience: ConnectionAudience = [.all, .user(name), .tag(name)][choice]
                try room.runTurn { try $0.send(event: "e", Array("\(step)".utf8), to: audience) }
                for (index, guest) in guests.enumerated()
                where [name, guest.client.record.user, guest.tag][choice] == name {
                    guests[index].expected.append("\(step)")
                }
            case 6:
                try room.reload()
                for index in guests.indices { guests[index].client.resume(in: room) }
            case 7: room.feed.flush(room.table)
            default: try guests[index].client.read(&room, limit: pick(6))
            }
        }
        room.feed.flush(room.table)
        let moods = Dictionary(guests.sorted { $0.setAt < $1.setAt }.map { ($0.client.record.user, $0.mood) })
        {
            $1
        }
        for var guest in guests {
            try guest.client.read(&room)
            #expect(guest.client.events == guest.expected && guest.client.gapCount == 0)
            #expect(guest.client.presence == moods)
        }
    }

    @Test("Audiences follow the changes of their own turn")
    func audiencesFollowTheChangesOfTheirOwnTurn() throws {
        var room = Room()
        var first = try room.join("a")
        var second = try room.join("a")
        var draft = ConnectionDraft(room.table)
        first.user = "b"
        second.tags = ["red"]
        for record in [first, second] { try draft.update(record) }
        let audiences: [ConnectionAudience] = [.user("a"), .user("b"), .tag("red"), .all]
        #expect(audiences.map { draft.records(in: $0).map(\.ordinal) } == [[2], [1], [2], [1, 2]])
        try draft.close(.tag("red"), message: "")
        #expect(audiences.map { draft.records(in: $0).map(\.ordinal) } == [[], [1], [], [1]])
    }

    @Test("The log is bounded by bytes and deleted with the last connection")
    func theLogIsBoundedByBytesAndDeletedWithTheLastConnection() throws {
        var room = Room()
        let record = try room.join("a")
        let large = Array("\"\(String(repeating: "x", count: 500 << 10))\"".utf8)
        for _ in 0..<10 { try room.runTurn { try $0.send(event: "e", large, to: .all) } }
        #expect(room.table.events.map(\.number) == Array(3...10))
        room.runTurn { $0.end(record.id, .left) }
        try room.reload()
        #expect(room.table.events.isEmpty && room.table.endedRecords.map(\.disconnectReason) == [.left])
    }

    @Test("An unknown or invalid position is reported as a gap", arguments: ["7", "-1", "x", "+0"])
    func aForeignPositionIsAGap(position: String) throws {
        var room = Room()
        let record = try room.join("a")
        try room.runTurn { try $0.send(event: "e", [0x31], to: .all) }
        var client = RoomClient(record, in: room, after: position)
        try client.read(&room)
        #expect(client.gapCount == 1 && client.events.isEmpty)
    }

    @Test("A position from before a restore is a gap although its number exists again")
    func aPositionFromBeforeARestoreIsAGapAlthoughItsNumberExistsAgain() throws {
        var room = Room()
        var client = RoomClient(try room.join("a"), in: room)
        var restored = room
        try room.runTurn { try $0.send(event: "e", [0x31], to: .all) }
        try client.read(&room)
        for value: UInt8 in [0x32, 0x33] {
            try restored.runTurn { try $0.send(event: "e", [value], to: .all) }
        }
        client.resume(in: restored)
        try client.read(&restored)
        #expect(client.gapCount == 1 && client.events == ["1"])
    }

    @Test("A position reveals nothing about an event for others")
    func aPositionRevealsNothingAboutAnEventForOthers() throws {
        var room = Room()
        let reader = try room.join("a")
        let other = try room.join("b")
        try room.runTurn { try $0.send(event: "e", [0x31], to: .user(other.user)) }
        var cursor = ConnectionCursor(reader, after: nil, in: room.table, presence: nil)
        while cursor.nextEvent(in: room.table) != nil {}
        #expect(cursor.takePosition(in: room.table) == "1")
    }

    @Test("A large presence arrives in parts and a reader far behind gets a new snapshot")
    func aLargePresenceArrivesInPartsAndAReaderFarBehindGetsANewSnapshot() throws {
        var room = Room()
        var slow = RoomClient(try room.join("slow"), in: room)
        var quick = RoomClient(try room.join("quick"), in: room)
        room.feed.flush(room.table)
        try slow.read(&room)
        for number in 0..<1_300 {
            try room.join("\(number)", presence: "\"\(String(repeating: "x", count: 1_000))\"")
            guard number % 100 == 99 else { continue }
            room.feed.flush(room.table)
            try quick.read(&room)
        }
        try slow.read(&room)
        #expect(slow.presence == quick.presence && slow.presence.count == 1_302)
        #expect(slow.snapshotCount == 2 && quick.snapshotCount == 1 && slow.largestValue < 130 << 10)
    }

    @Test("A session that changes its subject loses its connection")
    func aSessionThatChangesItsSubjectLosesItsConnection() throws {
        var room = Room()
        let record = try room.join("a")
        #expect(ConnectionDraft(room.table, session: record.id).sender?.user == "a")
        #expect(ConnectionDraft(room.table, session: record.id, subject: "eve").sender == nil)
        #expect(room.table[ConnectionKey(id: record.id, number: 1, subject: "eve")] == nil)
    }

    @Test("A restarted grace period ends only at its new deadline")
    func aRestartedGracePeriodEndsOnlyAtItsNewDeadline() {
        var periods = GracePeriods()
        let first = ConnectionID(rawValue: 1)
        let second = ConnectionID(rawValue: 2)
        periods.start(first, until: Timestamp(rawValue: 10))
        for time in 20...200 as ClosedRange<UInt64> {
            periods.cancel(second)
            periods.start(second, until: Timestamp(rawValue: time))
        }
        #expect(periods.expiredIDs(at: Timestamp(rawValue: 199), limit: 9) == [first])
        periods.cancel(first)
        #expect(periods.nextDeadline == Timestamp(rawValue: 200))
    }

    @Test("Users, tags and subjects are compared by bytes")
    func namesAreComparedAsBytes() throws {
        var room = Room()
        let names = ["Kate", "\u{212A}ate"]
        for (index, name) in names.enumerated() {
            var record = try room.join(names[0], presence: "\(index)")
            record.tags = [names[0]]
            try room.runTurn { try $0.update(record) }
            record.user = name
            record.tags = [name]
            try room.runTurn { try $0.update(record) }
        }
        let draft = ConnectionDraft(room.table)
        #expect(names.map { draft.records(in: .user($0)).map(\.ordinal) } == [[1], [2]])
        #expect(names.map { draft.records(in: .tag($0)).map(\.ordinal) } == [[1], [2]])
        #expect(names.map(room.table.presence) == [[0x30], [0x31]])
        #expect(
            Set(names.map { ConnectionKey(id: ConnectionID(rawValue: 1), number: 1, subject: $0) }).count == 2
        )
    }
}
