import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Forms in onRequest", .timeLimit(.minutes(10))) struct FormRequestTests {
    struct Profile: DurableActor {
        struct State: DurableState { var name: String = "none" }
        struct Actions: Declarations { let name: Query<String> = .init { $0.state.name } }

        func onRequest(
            _ context: ActionContext<Self>, _ request: ActorHTTPRequest
        ) async throws -> ActorHTTPResponse {
            let parts = try request.formParts()
            try await context.turn { $0.state.name = parts[0].text }
            return .text("stored")
        }
    }

    struct Profiles: Registry { let profile: Profile = Profile() }

    @Test("A turn cannot store garbled text", arguments: [("name=%FC", "none"), ("name=Ada&b=%FC", "Ada")])
    func garbledTextIsNotStored(form: String, name: String) async throws {
        let address = try #require(ActorAddress(path: "profile/a"))
        let headers = [RawHeader("Content-Type", "application/x-www-form-urlencoded")]
        let raw = RawRequest(method: "POST", target: "/", headers: headers, body: Array(form.utf8))
        let run = try await WorkflowHarness { _ in Profiles() }.run(.live) { node in
            var request = ActorRequest(target: address, operation: .http(raw))
            request.stream = ReplyChannel(StreamStart(credit: 100_000)) { _ in }
            let succeeded: Bool = await withCheckedContinuation { continuation in
                node.host.submit(request) { continuation.resume(returning: (try? $0.get()) != nil) }
            }
            #expect(succeeded == (name != "none"))
            return try await node.call("profile", "a", "name")
        }
        #expect(run.observation == "\"\(name)\"")
    }
}
