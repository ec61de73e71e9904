-- Each pause stands for the rows of a large table.
create table imported_1 (id int primary key); do sleep(9);
create table imported_2 (id int primary key); do sleep(9);
create table imported_3 (id int primary key); do sleep(9);
create table imported_4 (id int primary key); do sleep(9);
create table imported_5 (id int primary key); do sleep(9);
create table imported_6 (id int primary key); do sleep(9);
create table imported_7 (id int primary key); do sleep(9);
create table imported_8 (id int primary key); do sleep(9);
create table imported_9 (id int primary key); do sleep(9);
create table imported_10 (id int primary key); do sleep(9);
