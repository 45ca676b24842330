// An order, with the fields of its JSON.
package shop;

record Order(String customer, String item, long cents) {}
