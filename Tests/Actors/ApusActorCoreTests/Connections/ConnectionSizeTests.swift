import ApusBase
import ApusProtocol
import Testing

@testable import ApusActorCore

struct ConnectionSizeTests {
    @Test("The data of an actor's connections cannot grow beyond its limit, but can shrink")
    func totalSizeIsLimited() throws {
        let state = [UInt8](repeating: 0x31, count: ConnectionLimits.stateBytesMax)
        func record(_ number: Int) -> ConnectionRecord {
            let key = ConnectionKey(id: ConnectionID(rawValue: UInt64(number)), number: 1)
            var record = ConnectionRecord(key, user: "\(number)", since: Timestamp(rawValue: 1))
            record.ordinal = UInt64(number)
            record.state = state
            return record
        }
        var table = ConnectionTable()
        let count: Int = ConnectionLimits.valueBytesMax / state.count
        for number in 1...count { table.apply(.put(record(number))) }

        var draft = ConnectionDraft(table)
        #expect(throws: ActorError.self) { try draft.accept(record(count + 1)) }
        var smaller: ConnectionRecord = record(1)
        smaller.state = []
        try draft.update(smaller)
        try draft.accept(record(count + 1))
        for change in draft.changes { table.apply(change) }
        #expect(table.valueBytes == ConnectionLimits.valueBytesMax)
    }
}
