import Foundation
import Testing

@Suite("The sagas of the manual")
struct ManualProgramTests {
    @Test("The tested payment recipe is that of the guide")
    func testedRecipeMatchesGuide() throws {
        let guide = try SourceText(root: Repository.root, path: "docs/workflows/compensation.md")
        let tested = try SourceText(
            root: Repository.root, path: "Tests/Actors/ApusSagaTests/PaymentRecipe.swift")
        let recipe: String = tested.lines.drop { !$0.hasPrefix("protocol") }.joined()
        #expect(recipe.contains("rollback:"))
        #expect(guide.text.filter { !$0.isWhitespace }.contains(recipe.filter { !$0.isWhitespace }))
    }

    @Test("The test with Stripe's rules runs the manual's client")
    func testedClientMatchesPage() throws {
        let page = try SourceText(root: Repository.root, path: "docs/workflows/stripe.md")
        let tested = try SourceText(root: Repository.root, path: "Tests/API/ApusHTTPTests/Stripe.swift")
        let client: String = tested.lines.drop { !$0.hasPrefix("struct") }.joined()
        #expect(client.contains("sendsIdempotencyKey"))
        #expect(page.text.filter { !$0.isWhitespace }.contains(client.filter { !$0.isWhitespace }))
    }

    @Test(
        "The fault tests run the workflow that the page shows",
        arguments: [
            ("start/tutorial.md", "Order"), ("workflows/compensation.md", "Trip"),
            ("actors/queues.md", "Checkout"),
        ])
    func testedWorkflowMatchesPage(page: String, type: String) throws {
        let lines = try SourceText(root: Repository.root, path: "docs/\(page)").lines
        let actor = lines.drop { !$0.contains("struct \(type): DurableActor") }.prefix { $0 != "}" }
        let workflow = actor.drop { !$0.contains("func run(") }.dropFirst().joined()
        let tested = try SourceText(
            root: Repository.root, path: "Tests/Actors/ApusSagaTests/ManualPrograms.swift")
        #expect(workflow.contains("rollback:"))
        #expect(tested.text.filter { !$0.isWhitespace }.contains(workflow.filter { !$0.isWhitespace }))
    }
}
