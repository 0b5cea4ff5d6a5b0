import ApusBase
import ApusWorkflowCore
import Testing

struct TicketTableTests {
    @Test("A ticket table behaves like a dictionary") func matchesDictionary() {
        var random = SplitMix64(seed: 1)
        var table = TicketTable<Int>()
        var model: [RunCore.Ticket: Int] = [:]
        for value in 0..<1_000 {
            let ticket = random.next() % 4
            switch random.next() % 3 {
            case 0:
                table[ticket] = value
                model[ticket] = value
            case 1:
                table[ticket]? += 1
                model[ticket]? += 1
            default:
                let removed = (table.removeValue(forKey: ticket), model.removeValue(forKey: ticket))
                #expect(removed.0 == removed.1)
            }
            #expect(table.count == model.count)
            #expect(table[ticket] == model[ticket])
            #expect(table.map(\.key).sorted() == model.keys.sorted())
            for (key, value) in table { #expect(model[key] == value) }
        }
    }
}
