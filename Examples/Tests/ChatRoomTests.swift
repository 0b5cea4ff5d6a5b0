import Apus
import ApusClient
import ApusTesting
import Testing

@testable import ApusChatNode

private struct Rooms: Registry { let room = ChatRoom() }

@Test(.timeLimit(.minutes(2))) func chatRoomKeepsPrivateMessagesForAUserWhoIsOffline() async throws {
    let node = try await TestNode(Rooms())
    let ada = try await node.user("ada")
    let bob = try await node.user("bob")
    let eve = try await node.user("eve")
    let adas = try await ada.client.room("lobby").openConnection(.init(name: "Ada"))
    let bobs = try await bob.client.room("lobby").openConnection(.init(name: "Bob"))
    let eves = try await eve.client.room("lobby").openConnection(.init(name: "Eve"))
    #expect(eves.presence.mapValues(\.name) == ["ada": "Ada", "bob": "Bob", "eve": "Eve"])

    bob.goOffline()
    try await adas.actor.say(.init(text: "psst", to: "bob"))
    try await adas.actor.say(.init(text: "hello"))
    node.crash()
    bob.goOnline()

    var forBob = bobs.events(\.said).makeAsyncIterator()
    var forEve = eves.events(\.said).makeAsyncIterator()
    #expect([try await forBob.next()?.text, try await forBob.next()?.text] == ["psst", "hello"])
    #expect(try await forEve.next()?.text == "hello")
}
