import { StrictMode } from "react"
import { createRoot } from "react-dom/client"
import { ConnectionNotice, OrderProgress, OrderRun } from "./OrderProgress.tsx"
import { nodes } from "./nodes.js"

const order = new URLSearchParams(location.search).get("order") ?? "order-123"

createRoot(document.querySelector("main")!).render(
  <StrictMode>
    <h1>{order}</h1>
    <OrderProgress order={order} />
    <OrderRun order={order} />
    <ConnectionNotice />
    <nav>
      <a href={`?order=order-${Date.now().toString(36)}`}>New order</a>
      <a href={`${nodes[0]}/#/actors/orderProcessor/${encodeURIComponent(order)}`}>Inspector</a>
    </nav>
  </StrictMode>)
