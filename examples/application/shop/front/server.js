import { serve } from "@hono/node-server";
import { Hono } from "hono";

// The browser calls /api on the same host, and Traefik sends that to Django.
const page = `<!doctype html>
<html lang="en">
<title>Shop</title>
<form><label>Item <input name="item" required maxlength="100"></label> <button>Order</button></form>
<pre></pre>
<script type="module">
  async function show(options) {
    const response = await fetch("/api/orders", options);
    const lines = response.ok ? (await response.json()).orders : ["Error " + response.status];
    document.querySelector("pre").textContent = lines.join("\\n");
  }
  document.forms[0].onsubmit = (event) => {
    event.preventDefault();
    show({ method: "POST", body: new FormData(event.target) });
  };
  show();
</script>
`;

const app = new Hono().get("/", (context) => context.html(page));
serve({ fetch: app.fetch, hostname: process.env.REPLICA_ADDRESS, port: Number(process.env.PORT_HTTP) });
