import Apus

/// The examples, and the kinds with which `apus-load` and the long tests verify a cluster.
package struct LoadTestRegistry: Registry {
    // A registry cannot contain another registry, so this one repeats the kinds of `ExampleRegistry`.
    let onboarding: Onboarding
    let order: Order
    let counter: Counter
    let worker: Worker
    let emailDrip: EmailDrip
    let migration: Migration
    let auction: Auction
    let checkout: Checkout
    let agent: Agent
    let orderProcessor: OrderProcessor
    let library: Library
    let subscription: Subscription

    /// An auction that always lasts 24 hours, even if `APUS_EXAMPLE_DAY_SECONDS` shortens the examples.
    let longAuction: Auction
    let verifyAccount = VerifyAccount()
    let verifyTeller = VerifyTeller()
    let verifyAlarm: VerifyAlarm
    let verifyReminder = VerifyReminder()
    let verifyPoison: VerifyPoison? = VerifyPoison.isEnabled ? VerifyPoison() : nil
    let remoteJob = RemoteJobs()
    let remoteFiles = RemoteFiles()
    let soakRun = SoakRun()
    let soakArchive = SoakArchive()

    package init() { self.init(services: Services()) }

    init(services: Services) {
        let examples = ExampleRegistry(services: services)
        onboarding = examples.onboarding
        order = examples.order
        counter = examples.counter
        worker = examples.worker
        emailDrip = examples.emailDrip
        migration = examples.migration
        auction = examples.auction
        checkout = examples.checkout
        agent = examples.agent
        orderProcessor = examples.orderProcessor
        library = examples.library
        subscription = examples.subscription

        longAuction = Auction(services: services, day: .days(1))
        verifyAlarm = VerifyAlarm(services: services)
    }
}
