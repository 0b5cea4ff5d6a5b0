import Foundation
import Testing

@testable import Apus

private struct Item: Codable, Hashable, Sendable {
    var id: Int?
    var name: String
    var count: Int = 0
}

private struct Board: DurableState {
    enum Slot: Codable { case item(Item), empty }

    var open: [Item] = []
    var done: [Item] = []
    var byName: [String: Item] = [:]
    var unique: Set<Item> = []
    var slot: Slot = .empty
    var current: Item?
}

@Suite("Stored state and changed types")
struct StateCodingTests {
    /// Decodes `stored`, applies `change`, and returns the JSON that would be stored. For readability, the
    /// input and the result use single quotes.
    private func jsonAfterTurn<State: DurableState>(
        _ stored: String, _ change: (inout State) -> Void
    ) throws -> String {
        let coding = StateCoding(State.self)
        var loaded = try coding.load(State.self, from: Array(stored.replacing("'", with: "\"").utf8))
        change(&loaded.state)
        let plain = try PayloadCoding.encode(loaded.state)
        try loaded.unreadValues?.reattach(to: plain, of: State.self)
        let bytes =
            try loaded.unreadValues?.storedForm(of: plain, coding: coding, limit: 1 << 20)
            ?? coding.storedForm(plain)
        return String(decoding: bytes, as: UTF8.self).replacing("\"", with: "'")
    }

    /// Applies `change` to `stored`, and returns each stored item's name followed by its `tag`, a property
    /// that `Item` does not decode. Items that were set aside come first, in parentheses.
    private func tags(_ stored: String, _ change: (inout Board) -> Void) throws -> [String] {
        let json = try jsonAfterTurn(stored, change)
        let start = json.firstRange(of: "'byName':")?.lowerBound ?? json.startIndex
        return json.matches(of: #/'name':'(\w+)'(?:,'tag':(\d))?/#).map {
            $0.range.lowerBound < start ? "(\($0.1)\($0.2 ?? ""))" : "\($0.1)\($0.2 ?? "")"
        }
    }

    private func item(_ name: String, _ tag: Int, id: Int? = nil) -> String {
        "{'count':0,\(id.map { "'id':\($0)," } ?? "")'name':'\(name)','tag':\(tag)}"
    }

    @Test("An unread property stays with an identified or unchanged element, and is otherwise set aside")
    func unreadPropertyFollowsItsElement() throws {
        let list = "{'open':[\(item("a", 1)),\(item("b", 2)),\(item("c", 3))]}"
        #expect(try tags(list) { $0.open.reverse() } == ["c3", "b2", "a1"])
        #expect(try tags(list) { $0.open.removeFirst() } == ["b2", "c3"])
        #expect(try tags(list) { $0.open[1] = Item(name: "z", count: 5) } == ["(b2)", "a1", "z", "c3"])
        #expect(try tags(list) { $0.done.append($0.open.removeLast()) } == ["(c3)", "c", "a1", "b2"])
        #expect(try tags(list) { $0.current = $0.open.remove(at: 1) } == ["(b2)", "b", "a1", "c3"])
        let twins = "{'open':[\(item("a", 1)),\(item("a", 2))]}"
        #expect(try tags(twins) { $0.current = Item(name: "z") } == ["z", "a1", "a2"])
        #expect(try tags(twins) { $0.open.removeFirst() } == ["(a1)", "(a2)", "a"])
        let identified = "{'open':[\(item("a", 1, id: 1))]}"
        #expect(try tags(identified) { $0.open[0].name = "z" } == ["z1"])
        #expect(try tags(identified) { $0.open[0].id = 2 } == ["a"])
        let afterMove = try tags(identified) {
            $0.done = $0.open
            $0.open = []
        }
        #expect(afterMove == ["(a1)", "a"])
    }

    @Test("Added defaults do not separate an element from its unread properties")
    func defaultsKeepIdentity() throws {
        struct Row: Defaulted { var id = UUID(), name = "" }
        struct Table: DurableState { var rows: [Row] = [] }
        let json = try jsonAfterTurn("{'rows':[{'name':'a','tag':1},{'name':'a','tag':2}]}") {
            (table: inout Table) in
            table.rows[1].name = "b"
        }
        #expect(
            json.contains("'name':'a','tag':1") && json.contains("'name':'b','tag':2")
                && !json.contains("$apus"))
    }

    @Test("Values that were set aside keep their key, are bounded, and are erased by a removal")
    func setAsideValuesAreBounded() throws {
        struct Erasing: DurableState {
            static let propertyChanges: [PropertyChange] = [.removed("byName"), .removed("byName.*.tag")]
        }
        let large = "{'count':0,'name':'b','tag':'\(String(repeating: "x", count: SetAsideValues.bytesMax))'}"
        let json = try jsonAfterTurn("{'byName':{'a':\(item("a", 1)),'b':\(large)}}") {
            (board: inout Board) in
            board.byName = ["c": Item(name: "c")]
        }
        let object = "{'key':'a','path':'byName.*','unread':[['byName','*','tag']],'value':\(item("a", 1))}"
        #expect(json.hasPrefix("{'$apusSetAside':{'dropped':1,'objects':[\(object)]},"))
        #expect(try jsonAfterTurn(json) { (_: inout Board) in } == json)
        #expect(try !jsonAfterTurn(json) { (_: inout Erasing) in }.contains("'tag'"))

        var coding = EvolvingValue<[Item]>()
        _ = try coding.load(Array(#"[{"count":0,"name":"a","tag":1}]"#.utf8))
        let stored = try coding.encode([Item(name: "b")])
        #expect(try SetAsideValues.exist(in: stored) && coding.load(stored) == [Item(name: "b")])
        // Earlier releases decode the JSON directly.
        #expect(try JSONDecoder().decode([Item].self, from: Data(stored)) == [Item(name: "b")])
        #expect(try SetAsideValues.exist(in: coding.encode([Item(name: "c"), Item(name: "d")])))
        #expect(try coding.encode([]) == Array("[]".utf8))

        var byName = EvolvingValue<[String: Item]>()
        _ = try byName.load(Array(#"{"a":{"count":0,"name":"a","tag":1}}"#.utf8))
        let entries = ["$apusSetAside": Item(name: "b")]
        let moved = try byName.encode(entries)
        #expect(try SetAsideValues.exist(in: moved) && byName.load(moved) == entries)
    }

    @Test("Unread properties survive in dictionaries, sets and enums, with their exact text")
    func unreadPropertiesSurviveInContainers() throws {
        let stored = """
            {'byName':{'a':\(item("a", 1)),'b':\(item("b", 2))},'old':[1.50E+000,18446744073709551617],\
            'slot':{'item':{'_0':\(item("c", 3))}},'unique':[\(item("d", 4)),\(item("e", 5))]}
            """
        #expect(try tags(stored) { $0.byName["a"] = nil }.sorted() == ["b2", "c3", "d4", "e5"])
        let afterClearing = try tags(stored) {
            $0.slot = .empty
            $0.unique = []
        }
        #expect(afterClearing == ["a1", "b2"])
        #expect(
            try jsonAfterTurn(stored) { (_: inout Board) in }.contains(
                "'old':[1.50E+000,18446744073709551617]"))
        #expect(try jsonAfterTurn("{'old':1}") { (_: inout NoState) in } == "{'old':1}")
        #expect(try tags("{'unique':[\(item("a", 1)),\(item("a", 2))]}") { _ in } == ["(a1)", "(a2)", "a"])
    }

    @Test("A property that a custom decoder has consumed is not kept, so it is not converted twice")
    func consumedPropertyIsNotKept() throws {
        struct Wallet: DurableState {
            enum OldKeys: CodingKey { case euros }
            var cents: Int = 0

            init() {}
            init(from decoder: any Decoder) throws {
                cents = try 100 * decoder.container(keyedBy: OldKeys.self).decode(Int.self, forKey: .euros)
            }
        }
        #expect(try jsonAfterTurn("{'euros':2,'x':1}") { (_: inout Wallet) in } == "{'cents':200,'x':1}")
    }

    @Test("Renames keep the stored name, and removals erase only properties that the type lacks")
    func appliesRenamesAndRemovals() throws {
        struct List: DurableState {
            static let propertyChanges: [PropertyChange] = [
                .renamed("items.*.name", formerly: "label"), .renamed("items", formerly: "rows"),
                .renamed("subject", formerly: "title"), .removed("items.*.tag"), .removed("items.*.count"),
            ]
            var items: [Item] = []
            var subject: String?
        }
        let edited = try jsonAfterTurn("{'rows':[{'count':3,'label':'a','tag':1}]}") { (list: inout List) in
            list.items[0].name += "b"
        }
        #expect(edited == "{'rows':[{'count':3,'label':'ab'}]}")
        #expect(try jsonAfterTurn("{'subject':'a'}") { (_: inout List) in } == "{'rows':[],'title':'a'}")
        let cleared = try jsonAfterTurn("{'subject':'b','title':'a'}") { (list: inout List) in
            #expect(list.subject.take() == "a")
        }
        #expect(cleared == "{'rows':[],'subject':'b','title':null}")
    }

    @Test("Migrations start at the stored version, and never overwrite a value that they did not read")
    func migrationsStartAtStoredVersion() throws {
        struct First: DurableState { var amount: Int = 0 }
        struct Second: DurableState { var amount: Int = 0 }
        struct Third: DurableState {
            static let stateMigrations: [StateMigration] = [
                StateMigration(from: First.self) { Second(amount: $0.amount * 100) },
                StateMigration(from: Second.self) { Third(text: "\($0.amount)") },
            ]
            var text: String = ""
        }
        struct Broken: DurableState { static let stateMigrations: [StateMigration] = Third.stateMigrations }
        let load = { (stored: String) in try jsonAfterTurn(stored) { (_: inout Third) in } }
        #expect(try load(load("{'amount':2,'x':1}")) == "{'$apusVersion':2,'text':'200','x':1}")
        #expect(try load("{'$apusVersion':1,'amount':2}") == "{'$apusVersion':2,'text':'2'}")
        #expect(throws: EvolutionError.self) { try load("{'$apusVersion':3}") }
        #expect(throws: EvolutionError.self) { try load("{'amount':2,'text':'kept'}") }
        #expect(throws: EvolutionError.self) { try StateCoding(Broken.self).validate(kind: "k") }
    }
}
