// Values that several components share.

import { useLayoutEffect, useState } from "./view.js";

/** An observable value. */
export class Store {
  #listeners = new Set();

  constructor(value) {
    this.value = value;
  }

  set(value) {
    if (value === this.value) return;
    this.value = value;
    for (const listener of [...this.#listeners]) listener(value);
  }

  /** Call `listener` with each new value; return the function that stops this. */
  listen(listener) {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }
}

/** Return a store's value, and render again when it changes. */
export function useStore(store) {
  const [, setSeen] = useState(store.value);
  useLayoutEffect(() => {
    setSeen(store.value);
    return store.listen(setSeen);
  }, [store]);
  return store.value;
}

/** Return a store that the browser keeps in `area`; where storage is blocked it lasts as long as the page. */
export function keptStore(area, name, initial) {
  const key = `zlayer.${name}`;
  const store = new Store(initial);
  try {
    const storage = window[area];
    store.listen((value) => storage.setItem(key, JSON.stringify(value)));
    store.value = JSON.parse(storage.getItem(key)) ?? initial;
    addEventListener("storage", (event) => {
      if (event.storageArea === storage && event.key === key) store.set(JSON.parse(event.newValue) ?? initial);
    });
  } catch {
    // Blocked, or not JSON.
  }
  return store;
}
