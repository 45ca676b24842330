// Where the server is. For a cluster, SHOP_KAFKA lists its servers with commas between them.

export const BROKERS = (process.env.SHOP_KAFKA ?? '127.0.0.1:9092').split(',');
export const HTTP = process.env.SHOP_HTTP ?? 'http://127.0.0.1:9293';
