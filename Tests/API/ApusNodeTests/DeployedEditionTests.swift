import Apus
import ApusActorData
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusStorage
import Testing

private struct Item: DurableActor {}

private struct Program: Registry {
    var edition: Edition?
    let item = Item()
}

@Suite("The edition in a deploy check")
struct DeployedEditionTests {
    @Test("The checked program and a running node report their editions", arguments: [Edition.v1, nil])
    func editionIsReported(edition: Edition?) async throws {
        let program = Program(edition: edition)
        var check = DeployCheck(cluster: "\(ClusterID(high: 1, low: 2))", kinds: [])
        try await check.run(with: program)
        #expect(check.edition == edition?.number)
        #expect(check.hasPassed)

        let baseline = DeployBaseline(try RegistryReader.kinds(of: program))
        let found: Payload = try await baseline.findings(in: Payload(EditionSample.json))
        #expect(found.text == (edition == nil ? "[]" : #"["edition 1"]"#))
    }
}
