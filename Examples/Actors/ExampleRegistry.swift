import Apus
import Foundation

/// All example actors. A property's name is the kind's name in URLs.
package struct ExampleRegistry: Registry {
    let onboarding: Onboarding
    let order: Order
    let counter = Counter()
    let worker: Worker
    let emailDrip: EmailDrip
    let migration: Migration
    let auction: Auction
    let checkout: Checkout
    let agent: Agent
    let orderProcessor: OrderProcessor
    let library = Library()
    let subscription = Subscription(
        secret: ProcessInfo.processInfo.environment["STRIPE_WEBHOOK_SECRET"] ?? "")

    package init() { self.init(services: Services()) }

    init(services: Services, day: Duration = .exampleDay) {
        onboarding = Onboarding(services: services)
        order = Order(services: services)
        worker = Worker(services: services)
        emailDrip = EmailDrip(services: services, day: day)
        migration = Migration(services: services)
        auction = Auction(services: services, day: day)
        checkout = Checkout(services: services)
        agent = Agent(model: configuredModel() ?? MockModel(services: services))
        orderProcessor = OrderProcessor(services: services)
    }
}
